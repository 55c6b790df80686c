"""Computes the same number again and again until SIGUSR1, and then prints it. Each result has to be the same.

compute.py NUMBER [once | shares | maps]
SIGUSR2 switches between computing and asking for the attributes of a file. With `shares` it forks a child with which
it shares 1 MiB. With `maps`, SIGUSR2 maps a shared terabyte instead, which only home can do, or unmaps it again.
"""
import mmap
import os
import signal
import sys

number, mode = int(sys.argv[1]), "".join(sys.argv[2:])
ends, switched, mapped = mode == "once", False, None


def work():
    state = number
    for step in range(50_000):
        state = (state * 6364136223846793005 + step) % 2**64
    return state


def on_signal(which, _):
    global ends, switched
    ends |= which == signal.SIGUSR1
    switched ^= which == signal.SIGUSR2


def map_big_file():
    with open(f"big-{number}", "w+b") as file:
        file.truncate(1 << 40)
        return mmap.mmap(file.fileno(), 0)


signal.signal(signal.SIGUSR1, on_signal)
signal.signal(signal.SIGUSR2, on_signal)
shared = mmap.mmap(-1, 1 << 20) if mode == "shares" else None
child = os.fork() if shared else None
if child == 0:
    while not shared[0]:
        work()
    os._exit(0)
if not ends:
    os.write(1, b"%d %d\n" % (os.getpid(), child or 0))
first = work()
while not ends:
    if mode == "maps" and switched != bool(mapped):
        mapped = map_big_file() if switched else None
    if switched and mode != "maps":
        os.fstat(0)
    elif work() != first:
        sys.exit("the result has changed")
if child:
    shared[0] = 1
    os.waitpid(child, 0)
os.write(1, b"%d gives %d\n" % (number, first))
