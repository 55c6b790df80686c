"""Reads lines of file operations in JSON, makes them in its working directory, and prints a line of their results."""
import errno
import fcntl
import json
import mmap
import os
import subprocess
import sys
import threading
import zlib

slots = {}


def digest(data):
    return len(data), zlib.crc32(data)


def facts(result):
    return result.st_mode, result.st_nlink, result.st_size if result.st_mode & 0o100000 else 0


def put(slot, fd):
    if slot in slots:
        os.close(slots.pop(slot))
    slots[slot] = fd
    return fd


def read_file(path):
    with open(path, "rb") as file:
        return digest(file.read())


def write_file(path, letter, size, flags):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o644)
    written = os.write(fd, letter.encode() * size)
    os.close(fd)
    return written


def store(path, letter):
    """The mapping stays, so later stores raise no event."""
    if path not in slots:
        with open(path, "r+b") as file:
            slots[path] = mmap.mmap(file.fileno(), 1)
    slots[path][0] = ord(letter)


def map_file(path):
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ) as memory:
        return digest(memory[:])


def read_in_child(fd, size):
    pid = os.fork()
    if pid == 0:
        try:
            os._exit(zlib.crc32(os.read(fd, size)) % 100)
        except OSError:
            os._exit(100)
    return os.waitpid(pid, 0)[1]


def read_in_program(fd, size):
    ran = subprocess.run(["dd", f"bs={size}", "count=1", "status=none"], stdin=fd, capture_output=True)
    return ran.returncode, digest(ran.stdout)


def walk(path):
    return [(top, sorted(files), [attempt("cat", os.path.join(top, name)) for name in sorted(files)])
            for top, _, files in sorted(os.walk(path))]


def scan(fd):
    """Each look at /proc is a round trip, which ends a snapshot of the directory in the middle of the listing."""
    return sorted(entry.name for entry in os.scandir(fd) if os.stat("/proc/self/stat"))


def in_thread(*operation):
    results = []
    thread = threading.Thread(target=lambda: results.append(attempt(*operation)))
    thread.start()
    thread.join()
    return results


OPERATIONS = {
    "stat": lambda path: facts(os.stat(path)), "lstat": lambda path: facts(os.lstat(path)), "access": os.access,
    "readlink": os.readlink, "list": lambda path: sorted(os.listdir(path)), "cat": read_file, "map": map_file,
    "walk": walk, "thread": in_thread,
    "open": lambda slot, path, flags: put(slot, os.open(path, flags)),
    "close": lambda slot: os.close(slots.pop(slot)),
    "dup": lambda slot, other: put(other, os.dup(slots[slot])),
    "dup2": lambda slot, other: os.dup2(slots[slot], slots[other]),
    "flags": lambda slot: (fcntl.fcntl(slots[slot], fcntl.F_GETFL), os.get_inheritable(slots[slot])),
    "blocking": lambda slot, wanted: os.set_blocking(slots[slot], wanted),
    "read": lambda slot, size: digest(os.read(slots[slot], size)),
    "pread": lambda slot, size, offset: digest(os.pread(slots[slot], size, offset)),
    "seek": lambda slot, offset: os.lseek(slots[slot], offset, os.SEEK_SET),
    "put": lambda slot, letter, size: os.write(slots[slot], letter.encode() * size),
    "fstat": lambda slot: facts(os.fstat(slots[slot])),
    "stat_at": lambda slot, name: facts(os.stat(name, dir_fd=slots[slot])),
    "scan": lambda slot: (scan(slots[slot]), sorted(os.listdir(slots[slot]))),
    "fork": lambda slot, size: read_in_child(slots[slot], size),
    "exec": lambda slot, size: read_in_program(slots[slot], size),
    "write": write_file, "store": store, "unmap": lambda path: slots.pop(path).close(), "truncate": os.truncate,
    "unlink": os.unlink, "rename": os.rename, "link": os.link, "symlink": os.symlink, "mkdir": os.mkdir,
    "chmod": os.chmod,
}


def attempt(name, *arguments):
    try:
        return OPERATIONS[name](*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    except (KeyError, ValueError) as error:
        return type(error).__name__


print(os.getpid(), flush=True)
for line in sys.stdin:
    print(json.dumps([attempt(*operation) for operation in json.loads(line)]), flush=True)
