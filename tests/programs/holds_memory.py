"""Does what each line of its input says, and answers with a line. At the end it prints a sum of all that it holds.

grow MIB [MIB_A_SECOND]   hold so much more; with the argument `numpy` in arrays
home                      make a call that only home can make
fork COUNT, spawn COUNT, threads COUNT   start so many that wait, and end them again
"""
import ctypes
import os
import signal
import subprocess
import sys
import threading
import time
import zlib

held = []
SYS_ARCH_PRCTL, ARCH_SET_CPUID = 158, 0x1012
if "numpy" in sys.argv:
    import numpy


def grow(mib, rate=0):
    began = time.monotonic()
    for done in range(mib):
        if "numpy" in sys.argv:
            held.append(numpy.arange(1 << 17) * float(len(held)))
        else:
            held.append(bytes([len(held) % 251 + 1]) * (1 << 20))
        if rate:
            time.sleep(max(0, began + done / rate - time.monotonic()))


def home():
    ctypes.CDLL(None).syscall(SYS_ARCH_PRCTL, ARCH_SET_CPUID, 1)


def fork(count):
    children = []
    for _ in range(count):
        children.append(os.fork())
        if children[-1] == 0:
            signal.pause()
    for child in children:
        os.kill(child, signal.SIGTERM)
        os.waitpid(child, 0)


def spawn(count):
    children = [subprocess.Popen(["cat"], stdin=subprocess.PIPE) for _ in range(count)]
    for child in children:
        child.communicate()
        assert child.returncode == 0


def threads(count):
    barrier = threading.Barrier(count + 1)
    for _ in range(count):
        threading.Thread(target=barrier.wait).start()
    barrier.wait()


for line in sys.stdin:
    verb, *numbers = line.split()
    globals()[verb](*map(int, numbers))
    print(verb, flush=True)
print(len(held), sum(map(zlib.crc32, held)))
