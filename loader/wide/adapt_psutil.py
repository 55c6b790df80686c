"""Gives psutil figures for each CPU that the program counts. Those of the added CPUs repeat the real ones.

python.c runs this at the top of psutil._pslinux, before psutil takes its first sample. It must work from Python 3.6 on,
and may import only what the interpreter always has.
"""
import io
import sys

# The program may not have imported typing, and may have a file of that name.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def with_added_cpus(stat: bytes, cpus: int) -> bytes:
    lines = stat.splitlines(True)
    real = [line.partition(b" ")[2] for line in lines[1:] if line.startswith(b"cpu")]
    added = [b"cpu%d %s" % (cpu, real[cpu % len(real)]) for cpu in range(len(real), cpus) if real]
    end = 1 + len(real)
    return b"".join(lines[:end] + added + lines[end:])


def widen_frequencies(module: "Any", cpus: int) -> None:
    original = getattr(module, "cpu_freq", None)

    def cpu_freq() -> "Any":
        real = original() if original else []
        return real and [real[cpu % len(real)] for cpu in range(max(cpus, len(real)))]

    if getattr(original, "__module__", None) == module.__name__:
        module.cpu_freq = cpu_freq


def adapt(home_cpus: int, cpus: int) -> None:
    module: Any = sys.modules.get("psutil._pslinux")
    if not hasattr(module, "open_binary"):
        return
    original = module.open_binary

    def open_binary(path: "Any", **options: "Any") -> "Any":
        if path != "/proc/stat":
            return original(path, **options)
        # That function is defined only after the adapter has run.
        widen_frequencies(module, cpus)
        with original(path, **options) as file:
            return io.BytesIO(with_added_cpus(file.read(), cpus))

    module.open_binary = open_binary
    # The library shows the cluster only to the interpreter, and not to an extension.
    os = module.os
    module.cext.proc_cpu_affinity_get = lambda pid: sorted(os.sched_getaffinity(pid))
    module.cext.proc_cpu_affinity_set = os.sched_setaffinity
