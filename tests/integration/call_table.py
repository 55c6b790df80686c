"""Each call of the table writes the same bytes natively and on a node."""
import difflib
import json
import os


def case_forwarded_calls_write_what_the_kernel_writes(ctx):
    ctx.stage.timeout_s = max(ctx.stage.timeout_s, 120)  # One run takes some 7 s of CPU time.
    program = ctx.stage.reachable(os.path.join(ctx.options.build, "tests", "call_table", "call_table"))
    status, native, err = ctx.run([program])
    ctx.expect((status, err) == (0, b""), f"natively: status {status}, stderr {err!r}, stdout {native.decode()}")
    for mode in "remote", "lanes":
        ctx.stage.fresh_work()
        status, out, err = ctx.run(ctx.stage.words(mode, [program], ["--stats=stats.json"]))
        ctx.expect((status, err) == (0, b""), f"{mode}: status {status}, stderr {err!r}")
        lines = difflib.unified_diff(native.decode().splitlines(), out.decode().splitlines(), "native", mode, n=0)
        ctx.complaints += [line[:500] for line in lines if not line.startswith("@@")]
        with open(os.path.join(ctx.stage.work, "stats.json")) as file:
            came_home = json.load(file)["came_home"]
        ctx.expect(not came_home, f"{mode}: the calls after {came_home} were not forwarded")
