"""Starts a pool by the given method and of the given size. Each worker fills 40 MiB at once and prints its pid."""
import multiprocessing
import os
import sys

tables = []


def fill():
    tables.append(b"x" * (40 << 20))
    os.write(1, b"%d\n" % os.getpid())


if __name__ == "__main__":
    # These short workers must not count as a forecast for the others.
    for _ in range(3):
        if not os.fork():
            os._exit(0)
        os.wait()
    with multiprocessing.get_context(sys.argv[1]).Pool(int(sys.argv[2]), fill):
        sys.stdin.read()
