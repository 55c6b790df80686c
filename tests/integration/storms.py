"""Cases of many beginnings and ends, in a row and at once. The guest programs do the same with few, in all modes."""
from context import read_line


def expect_as_natively(ctx, *command):
    ctx.stage.timeout_s = max(ctx.stage.timeout_s, 120)       # it takes some 15 s on idle CPUs
    native, away = (ctx.run(ctx.stage.words(mode, list(command))) for mode in ("native", "remote"))
    ctx.expect(native[0] == 0 and native[2] == b"", f"natively: {native}")
    ctx.expect(away == native, f"away: {away}, natively {native}")


def case_ten_thousand_forks_in_a_row(ctx):
    expect_as_natively(ctx, ctx.guest("many_forks"), "1000" if ctx.user.uid == 0 else "10000", "0")


def case_a_thousand_children_at_once(ctx):
    expect_as_natively(ctx, ctx.guest("many_forks"), "0", "1000")


def case_a_storm_of_threads(ctx):
    expect_as_natively(ctx, ctx.guest("many_threads"), "1000", "500")


WANTS_MUCH = """import collections, os, subprocess
headers = [os.path.join(at, name) for at, _, names in os.walk("/usr/include") for name in names][:600]
for _ in range(3):
    for first in range(0, len(headers), 40): subprocess.run(["cat", *headers[first:first + 40]], stdout=subprocess.DEVNULL)
hold, let_go = os.pipe()
children = 0
try:
    while children < 200:
        if os.fork() == 0: os.close(let_go), os.read(hold, 1), os._exit(0)
        children += 1
except BlockingIOError:
    pass
os.close(let_go)
print(children > 30, {os.wait()[1] for _ in range(children)})
"""


def case_a_supervisor_with_few_descriptors(ctx):
    """Files that are opened again and again leave room for processes, and one too many isn't made."""
    ctx.stage.timeout_s = max(ctx.stage.timeout_s, 120)  # It takes some 4 s of CPU time.
    words = ctx.stage.words("remote", ["python3", "-c", WANTS_MUCH])
    got = ctx.run(["prlimit", "--nofile=256", *words])
    ctx.expect(got == (0, b"True {0}\n", b""), f"{got}")


def case_a_supervisor_with_a_limit_of_memory(ctx):
    """It has its user's, as on a cluster's login node, and a hundred processes to look after."""
    words = ctx.stage.words("remote", ["sh", "-c", "exec 3<&0; for i in $(seq 100); do cat <&3 & done; echo all; wait; echo over"])
    process = ctx.start(["prlimit", f"--as={2 << 30}", *words])
    said = read_line(process.stdout.fileno(), ctx.stage.timeout_s)
    got = ctx.end(process, b"")
    ctx.expect((said, got) == (b"all\n", (0, b"over\n", b"")), f"{said!r} {got}")
