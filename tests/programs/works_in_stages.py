"""Holds so many MiB, and goes on whenever the next of the files `grow`, `work` and `end` appears.

Between its first line and `end` it does only what a rollback can take back. It then prints all that it has seen.
"""
import hashlib
import multiprocessing
import os
import select
import signal
import sys
import threading
import time

MIB = 1 << 20


def await_file(name):
    while not os.path.exists(name):
        time.sleep(0.02)


def read_input():
    """The checkpoint carries the first read."""
    seen["early"] = os.read(0, 100)
    has_read.set()
    select.select([0], [], [])
    seen["late"] = os.read(0, 100)


signals, seen, has_read, woken = [], {}, threading.Event(), threading.Event()
for number in signal.SIGUSR1, signal.SIGUSR2, signal.SIGHUP:
    signal.signal(number, lambda got, _: signals.append(got))
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR2, signal.SIGRTMIN})
await_file("grow")
memory = [bytearray([n % 251 + 1]) * MIB for n in range(int(sys.argv[1]))]
count = multiprocessing.get_context("fork").Semaphore(5)
log = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
kept, replaced = os.open("first", os.O_RDONLY), os.open("first", os.O_RDONLY)
os.write(log, os.read(kept, 10))
threads = [threading.Thread(target=read_input), threading.Thread(target=woken.wait)]
for thread in threads:
    thread.start()
signal.pthread_kill(threading.get_ident(), signal.SIGUSR2)
print("ready", flush=True)

await_file("work")
has_read.wait()
memory[0][0] += 1
count.acquire()
text = os.read(kept, 10) + os.read(replaced, 10)
os.close(replaced)
seen["number"] = os.open("second", os.O_RDONLY)
threads.append(threading.Thread(target=woken.wait))
threads[-1].start()
os.write(log, text + os.read(seen["number"], 10))

await_file("end")
woken.set()
for thread in threads:
    thread.join()
signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGUSR2})
while signal.sigtimedwait({signal.SIGRTMIN}, 0):
    signals.append(int(signal.SIGRTMIN))
digest = hashlib.md5(b"%d" % count.get_value())
for piece in memory:
    digest.update(piece)
print(sorted(signals), sorted(seen.items()), os.read(kept, 10), os.listdir("/proc/self/fd"), digest.hexdigest())
