"""Keeps the memory of a process alive beyond its death, as a thread does that is slower to die than the others."""
import ctypes
import fcntl
import mmap
import os
import struct
import threading

SYS_USERFAULTFD, UFFDIO_API, UFFDIO_REGISTER, UFFD_API, MODE_MISSING = 323, 0xc018aa3f, 0xc020aa00, 0xaa, 1
UFFD_MESSAGE_BYTES = 32


class MemoryHolder:
    """A read of /proc/PID/mem holds that memory. This one waits for a page of its own buffer until `close`."""

    def __init__(self):
        self._faults = ctypes.CDLL(None, use_errno=True).syscall(SYS_USERFAULTFD, os.O_CLOEXEC)
        if self._faults < 0:
            raise OSError(ctypes.get_errno(), "userfaultfd")
        self._buffer = mmap.mmap(-1, mmap.PAGESIZE, mmap.MAP_PRIVATE)
        address = ctypes.addressof(ctypes.c_char.from_buffer(self._buffer))
        fcntl.ioctl(self._faults, UFFDIO_API, struct.pack("3Q", UFFD_API, 0, 0))
        fcntl.ioctl(self._faults, UFFDIO_REGISTER, struct.pack("4Q", address, mmap.PAGESIZE, MODE_MISSING, 0))

    def hold(self, pid):
        threading.Thread(target=self._read, args=(pid,), daemon=True).start()
        os.read(self._faults, UFFD_MESSAGE_BYTES)

    def _read(self, pid):
        with open(f"/proc/{pid}/maps") as maps, open(f"/proc/{pid}/mem", "rb", 0) as memory:
            memory.seek(next(int(line.partition("-")[0], 16) for line in maps if " rw-p " in line))
            memory.readinto(self._buffer)

    def close(self):
        os.close(self._faults)
