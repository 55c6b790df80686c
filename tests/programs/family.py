"""A parent with a table, and its forks. Each line of input is a pid and an expression, which that process evaluates."""
import ctypes
import mmap
import os
import pathlib
import resource
import sys
import zlib

PAGE = 4096
table = mmap.mmap(-1, int(sys.argv[1]) << 20, mmap.MAP_PRIVATE)
for _ in range(int(sys.argv[1])):
    table.write(os.urandom(1 << 20))
children, extras = {}, []


def digest():
    return zlib.crc32(table)


def change(page):
    """Writes one page, and discards the next."""
    table[page * PAGE:(page + 1) * PAGE] = os.urandom(PAGE)
    table.madvise(mmap.MADV_DONTNEED, (page + 1) * PAGE, PAGE)
    return table[(page + 1) * PAGE:(page + 2) * PAGE] == bytes(PAGE)


def allocate():
    """The kernel joins this to the parent's lowest mapping, which is the table's."""
    extras.append(mmap.mmap(-1, 3 << 20, mmap.MAP_PRIVATE))


def rewrite():
    """It changes no byte, but ends the effect of MADV_FREE."""
    table[::PAGE] = table[::PAGE]


def protect_half(protection):
    address = ctypes.addressof(ctypes.c_char.from_buffer(table))
    return ctypes.CDLL(None).mprotect(ctypes.c_void_p(address), len(table) // 2, protection)


def size_without_table():
    table.resize(PAGE)
    return int(pathlib.Path("/proc/self/statm").read_text().split()[0]) * PAGE


def limit(pid, size):
    resource.prlimit(pid, resource.RLIMIT_AS, (size, resource.RLIM_INFINITY))


def spawn_and_write(mib):
    with open("written", "wb", 0) as file:
        return os.system("true"), file.write(bytes(mib << 20)) >> 20


def call_home():
    io_uring_setup = 425
    return ctypes.CDLL(None).syscall(io_uring_setup, 0, 0)


def fork():
    reader, writer = os.pipe()
    if pid := os.fork():
        os.close(reader)
        children[pid] = writer
        return pid
    for each in (writer, *children.values()):
        os.close(each)
    for line in os.fdopen(reader):
        print(eval(line), flush=True)
    os._exit(0)


print("ready", flush=True)
for request in sys.stdin:
    addressee, expression = request.split(" ", 1)
    if int(addressee) in children:
        os.write(children[int(addressee)], expression.encode())
    else:
        print(eval(expression), flush=True)
for child, pipe in children.items():
    os.close(pipe)
    os.waitpid(child, 0)
