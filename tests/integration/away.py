"""What a guest does without coming home for it."""
import json
import os

STAYS = ["calls_without_a_number", "clone_flags", "does_as_libuv_does", "maps_what_has_no_name", "memory_policies",
         "namespaces_of_its_own"]


def case_stays_away(ctx):
    """That it does there what it does natively is for the comparison to say (tests/README.md)."""
    node, stats = ctx.stage.node(), os.path.join(ctx.stage.work, "stats")
    for name in STAYS:
        ctx.run([ctx.stage.omxsup, "run", "--on=" + node.address, "--stats=" + stats, "--", ctx.guest(name)])
        with open(stats) as f:
            came_home = json.load(f)["came_home"]
        ctx.expect(came_home == {}, f"{name} came home for {came_home}")


def case_who_is_not_libuv_gets_his_ring(ctx):
    asks = ["/usr/bin/python3", "-c", "import ctypes; print(ctypes.CDLL(None).syscall(425, 256, ctypes.create_string_buffer(120)))"]
    native, away = ctx.run(asks), ctx.run([ctx.stage.omxsup, "run", "--on=" + ctx.stage.node().address, "--", *asks])
    ctx.expect(away == native, f"{away}, natively {native}")
