"""Tells the balancer what each phase of a program needs. Run it with `omxsup run python3 phases.py`."""
import ctypes
import sys

CPU_BOUND, IO_BOUND, NAME_SIZE, MYSELF = 1, 2, 264, 0

omxsup = ctypes.CDLL("libomxsup.so.0")
omxsup.omxsup_error.restype = ctypes.c_char_p


def check(result: int) -> None:
    if result < 0:
        sys.exit(f"phases: {omxsup.omxsup_error().decode()}")


def where() -> str:
    place = ctypes.create_string_buffer(NAME_SIZE)
    check(omxsup.omxsup_where(MYSELF, place, ctypes.c_size_t(NAME_SIZE)))
    return place.value.decode()


check(omxsup.omxsup_hint(MYSELF, CPU_BOUND))
check(omxsup.omxsup_expect_memory(MYSELF, ctypes.c_uint64(100 << 20)))
squares = [number * number for number in range(2_000_000)]
print("computed at", where())

check(omxsup.omxsup_migrate(MYSELF, b"home"))
print("wrote", sum(squares), "at", where())
