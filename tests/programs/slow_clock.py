"""A thread is in the vDSO, in a loop that single steps never finish, when the main thread makes a call that needs home.

That is how a slow machine reads the clock: it starts again whenever a tick has come between two instructions.
"""
import ctypes
import mmap
import struct
import threading
import time

SYS_IO_URING_SETUP = 425
# The argument points to two flags. The function returns only at full speed, and only after it has been stepped.
LOOP = bytes.fromhex(
    "c6470101"  # movb $1, inside
    "9c58f6c401"  # again: pushf; pop %rax; test $TF, %ah
    "7405"  # jz free
    "c60701ebf4"  # movb $1, stepped; jmp again
    "803f0074ef"  # free: cmpb $0, stepped; je again
    "c3")

libc = ctypes.CDLL(None)
# omxsup's vDSO has the addresses of the node's functions, and the fifth is getcpu, which nothing here needs.
address = (ctypes.c_uint64 * 5).in_dll(ctypes.CDLL("linux-vdso.so.1"), "__omx_clock")[4]
start = address - address % mmap.PAGESIZE
while ctypes.string_at(start, 4) != b"\x7fELF":
    start -= mmap.PAGESIZE
section_headers, sections = struct.unpack("<40xQ12xH", ctypes.string_at(start, 62))
pages = ctypes.c_void_p(start), ctypes.c_size_t(section_headers + 64 * sections)
assert libc.mprotect(*pages, mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC) == 0
ctypes.memmove(address, LOOP, len(LOOP))
function = ctypes.CFUNCTYPE(None, ctypes.c_void_p)(address)

flags = (ctypes.c_uint8 * 2)()
thread = threading.Thread(target=function, args=(flags,))
thread.start()
while not flags[1]:
    time.sleep(0.001)
libc.syscall(SYS_IO_URING_SETUP, 0, None)
thread.join()
print("stepped" if flags[0] else "not stepped")
