"""What newer C libraries, musl and Go do costs no more than the same with glibc 2.36."""
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

from context import read_line
from delegations import Guest, let_age, stats_of, users_file

TESTS = pathlib.Path(__file__).resolve().parents[1]
# By itself musl-gcc would call Debian's compiler, which may not know C23.
MUSL = ["env", "REALGCC=gcc", "musl-gcc"]
WRITES_IN_C = "#include <fcntl.h>\n#include <unistd.h>\n" \
              'int main(void) { int f = creat("log", 0600); for (int i = 0; i < 3000; i++) write(f, "x", 1); }'
WRITES_IN_GO = 'package main\nimport "os"\n' \
               'func main() { f, _ := os.Create("log"); for i := 0; i < 3000; i++ { f.WriteString("x") } }'
UNPADDED_MUSL_SITE = re.compile(rb"\x48\x89\xca\x0f\x05\xc3(?!\x66\x0f\x1f\x44)")
STATX = """
import ctypes, os
libc, facts = ctypes.CDLL(None), ctypes.create_string_buffer(256)
def statx(where, name, flags, mask): return libc.statx(where, name, flags, mask, facts) or facts.raw.hex()
"""


def build(ctx, *words):
    subprocess.run(words, cwd=ctx.stage.work, check=True)


def debug_log_of(ctx, program):
    native = ctx.run([program])
    status, out, log = ctx.run(["env", "OMXSUP_DEBUG=1", ctx.stage.omxsup, "run", "--local-node", program])
    ctx.expect((status, out) == native[:2], f"{program} gives {status} and {out}, natively {native}")
    return log.decode()


def expect_island_calls(ctx, library, at_least):
    count = debug_log_of(ctx, "./program").count("in its island")
    ctx.expect(count >= at_least, f"the island answers {count} calls with {library}")


def case_the_log_of_a_local_node_shows_that_each_shape_of_a_site_is_rewritten(ctx):
    log = debug_log_of(ctx, ctx.guest("shares_hot_call_sites"))
    for event in "exit_group", "stop.seccomp", "stop.signal", "frame:image":
        ctx.expect(event in log, f"the log has no {event!r}")
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (5, 19):
        ctx.expect(log.count("can be rewritten") >= 9 and "cannot be" not in log, re.findall(".*rewritten", log))


def case_the_island_serves_musl_and_go_and_doctor_knows_this_library(ctx):
    """Go is tried where it is installed."""
    users_file(ctx, "writes.c", WRITES_IN_C.encode())
    for compiler in ["cc"], MUSL, [*MUSL, "-static"]:
        for source, at_least in ("writes.c", 1500), (TESTS / "guests/cancels_threads_in_hot_calls.c", 500):
            build(ctx, *compiler, "-w", "-pthread", source, "-o", "program")
            has_no_room = UNPADDED_MUSL_SITE.search(pathlib.Path(ctx.stage.work, "program").read_bytes())
            is_left_alone = has_no_room and source == "writes.c"
            expect_island_calls(ctx, f"{compiler} and {source}", 0 if is_left_alone else at_least)
    if shutil.which("go"):
        build(ctx, "go", "build", "-o", "program", users_file(ctx, "writes.go", WRITES_IN_GO.encode()))
        expect_island_calls(ctx, "Go", 1500)
    findings = json.loads(ctx.run([ctx.stage.omxsup, "doctor", "--json"])[1])["findings"]
    ctx.expect([each["state"] for each in findings if "C library" in each["what"]] == ["ok"], f"doctor: {findings}")


def case_no_kind_of_isatty_costs_a_round_trip(ctx):
    let_age(users_file(ctx, "lines", b"line\n" * 1000), 0.05)
    stats = stats_of(ctx, ["python3", "-Sc", "import ctypes, os; libc = ctypes.CDLL(None, use_errno=True)\n"
                           "f = os.open('lines', 0); requests = [0x5401, 0x802c542a, 0x5413] * 300\n"
                           "print({(libc.ioctl(f, r, None), ctypes.get_errno(), os.read(f, 5)) for r in requests})"])
    for call in "ioctl", "read":
        ctx.expect(stats["calls"][call]["served_on_node"] >= 800, f"{call}: {stats['calls'][call]}")


def case_statx_from_the_cache_has_the_kernels_bytes(ctx):
    let_age(users_file(ctx, "file", b"text"), 0.05)
    stats = stats_of(ctx, ["python3", "-Sc", STATX + """
f = os.open('file', 0); os.read(f, 1)
for mask in 0, 2, 0x40, 0x80, 0x25e, 0x7ff, 0x800, 0xfff, 0x1fff, 0x2000, 0x4000, 1 << 31:
    for place in (-100, b'file', 0x900), (-100, b'/usr/share', 0), (f, b'', 0x1000), (f, b'', 0), (f, b'', 0x7000):
        print({statx(*place, mask) for _ in range(30)})
print(libc.statx(f, b'', 0x1000, 0, None))"""])
    is_overlay = subprocess.check_output(["stat", "-fc%T", ctx.stage.work]).strip() == b"overlayfs"
    ctx.expect(is_overlay or stats["calls"]["statx"]["served_on_node"] >= 400, f"statx: {stats['calls']['statx']}")


def case_statx_follows_a_change_at_home(ctx):
    let_age(path := users_file(ctx, "file", b"text"), 0.05)
    guest = Guest(ctx)
    guest.does(STATX)
    exec(STATX, natively := {})
    for change in lambda: None, lambda: path.chmod(0o600), lambda: users_file(ctx, "new", b"").replace(path):
        change()
        let_age(path, 0.05)
        right = natively["statx"](-100, bytes(path), 0, 0xfff)
        guest.gives("{statx(-100, b'file', 0, 0xfff) for _ in range(50)}", {right})
    guest.has_served("statx", 100)


def start_drawing(ctx, *prefix):
    build(ctx, "cc", TESTS / "programs/draws_in_the_vdso.c", "-o", "draws")
    process = ctx.start([*prefix, "./draws"])
    if read_line(process.stdout.fileno(), ctx.stage.timeout_s).strip() == b"none":
        ctx.end(process)
        ctx.skip("this kernel's vDSO has no getrandom")
    return process


def expect_few_stops(ctx, pid):
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    stops = int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", status, re.M)[1])
    ctx.expect(stops < 3000, f"it was stopped {stops} times")


def case_a_process_moves_in_a_long_draw_of_the_vdso(ctx):
    process = start_drawing(ctx)
    attach = ctx.start([ctx.stage.omxsup, "attach", str(process.pid), "--to", ctx.stage.node(()).address])
    ctx.expect(b"is away" in (line := read_line(attach.stdout.fileno(), ctx.stage.timeout_s)), f"attach says {line}")
    expect_few_stops(ctx, process.pid)
    process.send_signal(signal.SIGUSR1)
    attach.communicate(timeout=ctx.stage.timeout_s)
    ctx.expect((ended := ctx.end(process)) == (0, b"sound\n", b""), f"it ends with {ended}")
