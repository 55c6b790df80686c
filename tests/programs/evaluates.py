"""Prints the value of each line of its input, or the name of its errno. `call` uses the library in $LIBRARY."""
import ctypes
import errno
import os
import sys


def call(name, *arguments):
    result = getattr(ctypes.CDLL(os.environ["LIBRARY"], use_errno=True), "omxsup_" + name)(*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), name)
    return result


def where(pid=0, size=264):
    place = ctypes.create_string_buffer(size)
    call("where", pid, place, ctypes.c_size_t(size))
    return place.value.decode()


names = globals() | {module: __import__(module) for module in ("mmap", "socket", "subprocess")}
for line in sys.stdin:
    try:
        print(eval(line, names), flush=True)
    except OSError as error:
        print(errno.errorcode[error.errno], flush=True)
