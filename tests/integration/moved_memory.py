"""A move neither allocates memory nor unlocks it."""
from attaching import ask
from mapped_copies import MIB, Mapper
from onward import others_node

MCL_FUTURE, MCL_ONFAULT = 2, 4
SPARSE_BYTES = 320 * MIB  # omxsup asks about 256 MiB at a time.
WRITTEN = [0, 100 * MIB + 4095, SPARSE_BYTES - 1]
MEMORY_PROBES = """
def resident_bytes(address, size):
    pages = ctypes.create_string_buffer(size // 4096)
    assert libc.mincore(address, ctypes.c_size_t(size), pages) == 0
    return pages.raw.count(1) * 4096
def unnamed_mapping(file, size):
    os.ftruncate(file, size)
    address = mapped(file, size, mmap.MAP_SHARED, 3)
    os.close(file)
    return address
def shm_file():
    file = os.open(name := f'/dev/shm/omxsup-test-{os.getpid()}', os.O_RDWR | os.O_CREAT | os.O_EXCL)
    os.unlink(name)
    return file
def lock_of_new_memory():
    address = mapped(-1, 4096, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, 3)
    is_resident = resident_bytes(address, 4096) > 0
    is_locked = libc.madvise(address, 4096, mmap.MADV_DONTNEED) != 0
    libc.munmap(address, 4096)
    return 'free' if not is_locked else 'locked' if is_resident else 'locked on fault'
"""


def prober(ctx):
    guest = Mapper(ctx)
    guest.does(MEMORY_PROBES)
    return guest


def case_a_move_keeps_shared_memory_sparse(ctx):
    other = others_node(ctx).address
    for mapping in (f"mapped(-1, {SPARSE_BYTES}, mmap.MAP_SHARED | mmap.MAP_ANONYMOUS, 3)",
                    f"unnamed_mapping(os.memfd_create('table'), {SPARSE_BYTES})",
                    f"unnamed_mapping(shm_file(), {SPARSE_BYTES})"):
        guest = prober(ctx)
        guest.goes_home()
        # The pages that a child has written are in no page table of the process that moves.
        guest.does(f"table = {mapping}\n"
                   "if os.fork() == 0:\n"
                   f"    for offset in {WRITTEN}: ctypes.memset(table.value + offset, 7, 1)\n"
                   "    os._exit(0)\n"
                   "os.wait()")
        for place in guest.node, other, "home":
            ask(ctx, "migrate", guest.pid, place)
            guest.gives(f"resident_bytes(table, {SPARSE_BYTES}) < {16 * MIB}", True)
        guest.gives(f"[show(table.value + offset, 1)[0] for offset in {WRITTEN}]", [7] * len(WRITTEN))
        guest.gives(f"__import__('resource').getrusage(0).ru_maxrss < {100 << 10}", True)
        guest.ends()


def case_a_move_keeps_the_lock_of_future_mappings(ctx):
    other = others_node(ctx).address
    guest = prober(ctx)
    guest.does("def does_and_waits(call):\n"
               "    call()\n"
               "    os.write(1, b'waits\\n')\n"
               "    os.read(0, 1)\n"
               "    lock = lock_of_new_memory()\n"
               "    libc.munlockall()\n"
               "    return lock")
    for calls, wanted in ((f"libc.mlockall({MCL_FUTURE})", "locked"),
                          (f"libc.mlockall({MCL_FUTURE | MCL_ONFAULT})", "locked on fault"),
                          (f"libc.mlockall({MCL_FUTURE}), libc.mlockall(0)", "locked"),
                          (f"libc.mlockall({MCL_FUTURE}), libc.munlockall(), libc.mlock(page, 1)", "free")):
        guest.does("page = mapped(-1, 4096, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, 3)")
        for place in other, "home", guest.node:
            guest.gives(f"does_and_waits(lambda: ({calls}))", "waits")
            ask(ctx, "migrate", guest.pid, place)
            guest.gives("", wanted)
    guest.ends()
