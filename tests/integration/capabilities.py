"""What root's processes may do follows from their capabilities at home."""
import os
import resource

from delegations import MIB, let_age, users_file

MAPS_LOCKED = """
import mmap, resource, sys
resource.setrlimit(resource.RLIMIT_MEMLOCK, [int(sys.argv[1])] * 2)
with open("table", "rb") as file:
    try:
        print(len(mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE | 0x2000, mmap.PROT_READ)))
    except OSError as error:
        print(error.errno)"""
OPENS = """
import os
for _ in range(50):
    with open("public") as file:
        print(file.read(), os.fstatvfs(file.fileno()).f_namemax)  # Only home answers the latter.
    try:
        print(open("secret").read())
    except OSError as error:
        print(error.errno)"""


def expect_native_result(ctx, words, node_under=()):
    native = ctx.run(words)
    away = ctx.run([ctx.stage.omxsup, "run", "--on", ctx.stage.node(under=node_under).address, "--", *words])
    ctx.expect(away == native and native[0] == 0, f"{words} gives {away}, natively {native}")


def case_an_exec_takes_capabilities_away(ctx):
    if ctx.user.uid != 0:
        return  # Only root has capabilities.
    public = users_file(ctx, "public", b"text")
    secret = users_file(ctx, "secret", b"text")
    os.chown(secret, 1, 1)
    secret.chmod(0o600)
    let_age(public, 0.05)
    for options in ["--bounding-set=-sys_ptrace"], ["--bounding-set=-dac_override,-dac_read_search"]:
        expect_native_result(ctx, ["setpriv", *options, "/usr/bin/python3", "-Sc", OPENS])


def case_a_locked_mapping_of_a_file_has_homes_limit(ctx):
    """Root may exceed its limit, and another user may not."""
    users_file(ctx, "table", bytes(MIB))
    small = min(MIB // 16, resource.getrlimit(resource.RLIMIT_MEMLOCK)[0] % (1 << 64))
    for node_under in (), ("prlimit", f"--memlock={small}"):
        expect_native_result(ctx, ["/usr/bin/python3", "-Sc", MAPS_LOCKED, str(small)], node_under)
