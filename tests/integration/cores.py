"""Cases of core files that nobody may find, and of journeys that nobody may make for them."""
import json
import os
import re

from context import FAR_MODES

# A child that aborts, with memory where the second argument says. What its parent hears of that, and what it has left.
DIES = """if True:
    import ctypes, os, resource, sys
    most = resource.getrlimit(resource.RLIMIT_CORE)[1]
    resource.setrlimit(resource.RLIMIT_CORE, (most if sys.argv[1] == "allowed" else 0, most))
    child = os.fork()
    if child == 0:
        mmap = ctypes.CDLL(None).mmap
        mmap.argtypes = [ctypes.c_void_p, ctypes.c_long, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long]
        mmap(int(sys.argv[2], 16), 4096, 3, 0x100022, -1, 0)           # private, anonymous, there or nowhere
        os.abort()
    status = os.waitpid(child, 0)[1]
    left = [os.remove(name) for name in os.listdir() if name.startswith("core")]
    print(os.WTERMSIG(status), os.WCOREDUMP(status), len(left))"""


def deputys_place():
    header = os.path.join(os.path.dirname(os.path.realpath(__file__)), "..", "..", "supervisor/process/parasite/slot.h")
    with open(header) as f:
        return re.search(r"OMX_BLOB_BASE (0x[0-9a-f]+)", f.read())[1]


def case_no_core_of_who_cannot_come_home(ctx):
    """Its place is its deputy's. It dies of its signal all the same, and nobody takes the deputy's core for its own."""
    words = ["python3", "-c", DIES, "allowed", deputys_place()]
    if b"True" not in ctx.run(words)[1]:
        ctx.skip("no core is written here")
    for mode in FAR_MODES:
        result = ctx.run(ctx.stage.words(mode, words))
        ctx.expect(result == (0, b"6 False 0\n", b""), f"{mode}: {result}")


def case_nobody_comes_home_for_no_core(ctx):
    """Memory travels for who is to leave a core, not for others."""
    with open("/proc/sys/kernel/core_pattern") as f:
        if f.read()[0] in "|@":
            ctx.skip("cores go to a collector, whatever the limit")
    for allowed, journeys in ("allowed", {"SIGABRT": 1}), ("not", {}):
        words = ["python3", "-c", DIES, allowed, "0"]
        native = ctx.run(words)
        if allowed == "allowed" and b"True" not in native[1]:
            ctx.skip("no core is written here")
        far = ctx.run([ctx.stage.omxsup, "run", "--stats=stats", "--on=" + ctx.stage.node().address, "--", *words])
        ctx.expect(far == native, f"{allowed}: {far}, natively {native}")
        with open(os.path.join(ctx.stage.work, "stats")) as f:
            came_home = json.load(f)["came_home"]
        ctx.expect(came_home == journeys, f"{allowed}: came home for {came_home}")
