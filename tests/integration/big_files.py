"""Cases of big mapped files, whose pages come from home where a guest touches them."""
import contextlib
import json
import os
import re
import signal

from context import FAR_MODES, guest_of, read_line, state_of, tracer_of, wait_for_state, wait_until
from harness import processes


def waits_for_a_page(ctx, mode):
    """A guest that waits in a fault for a page of a mapped file, which its stopped supervisor doesn't send."""
    process = ctx.outsider(mode, "touch", options=["--grace=2"])       # for so long a node waits for a killed supervisor
    supervisor, guest = tracer_of(process.pid), guest_of(process.pid)
    process.stdin.write(b"x")
    process.stdin.flush()
    wait_until(ctx, lambda: state_of(guest) == "R", f"{mode}: the guest doesn't compute")
    os.kill(supervisor, signal.SIGSTOP)
    wait_until(ctx, lambda: state_of(guest) == "S", f"{mode}: the guest doesn't wait")
    return process, supervisor


# kill returns before its signal acts, so the guest's next call may still be made. In newer glibc that is dprintf's write.
AFTER_A_SIGNAL = b"", b"touched 0\n"


def case_guest_killed_in_a_fault(ctx):
    for mode in FAR_MODES:
        process, supervisor = waits_for_a_page(ctx, mode)
        process.kill()
        os.kill(supervisor, signal.SIGCONT)
        status, out, err = ctx.end(process)
        ctx.expect((status, err) == (-signal.SIGKILL, b"") and out in AFTER_A_SIGNAL, f"{mode}: {status} {out!r} {err!r}")


def case_guest_stopped_in_a_fault(ctx):
    for mode in FAR_MODES:
        process, supervisor = waits_for_a_page(ctx, mode)
        process.send_signal(signal.SIGSTOP)
        os.kill(supervisor, signal.SIGCONT)
        status = wait_for_state(process, os.WUNTRACED)
        ctx.expect(status is not None and os.WIFSTOPPED(status), f"{mode}: the parent sees no stop, but {status}")
        process.send_signal(signal.SIGUSR1)                    # ends it, had it been told to have a handler
        process.send_signal(signal.SIGCONT)
        status, out, err = ctx.end(process, b"")
        ctx.expect((status, err) == (-signal.SIGUSR1, b"") and out in AFTER_A_SIGNAL, f"{mode}: {status} {out!r} {err!r}")
        process, supervisor = waits_for_a_page(ctx, mode)
        process.send_signal(signal.SIGSTOP)
        os.kill(supervisor, signal.SIGCONT)
        wait_for_state(process, os.WUNTRACED)
        process.send_signal(signal.SIGCONT)
        status, out, err = ctx.end(process, b"")
        ctx.expect((status, out, err) == (6, b"touched 0\n", b""), f"{mode}: {status} {out!r} {err!r}")


def case_supervisor_killed_while_a_page_is_waited_for(ctx):
    for mode in FAR_MODES:
        process, supervisor = waits_for_a_page(ctx, mode)
        os.kill(supervisor, signal.SIGKILL)
        status, out, _ = ctx.end(process)
        ctx.expect(status in (-signal.SIGKILL, 125) and out == b"", f"{mode}: status {status}, stdout {out!r}")


def case_node_killed_while_a_page_is_waited_for(ctx):
    process, supervisor = waits_for_a_page(ctx, "remote")
    node = ctx.stage.node()
    processes.kill_all([node.pid, *processes.descendants(node.pid)])
    os.kill(supervisor, signal.SIGCONT)
    status, out, err = ctx.end(process)
    ctx.expect(status == 125 and out == b"", f"status {status}, stdout {out!r}")
    ctx.expect(re.fullmatch(rb"omxsup: [^\n]+\n", err), f"stderr is not one line of omxsup's: {err!r}")
    ctx.stage.nodes.clear()


def case_reads_that_probes_of_a_big_file_cost(ctx):
    cost = {}
    for probes in 0, 0, 10:                                    # once to fill the node's cache
        words = ctx.stage.words("remote", [ctx.guest("probes_a_big_file"), str(probes)])
        words.insert(words.index("run") + 1, "--stats=stats")
        status, _, err = ctx.run(words)
        ctx.expect((status, err) == (0, b""), f"{probes} probes: {status} {err!r}")
        with open(os.path.join(ctx.stage.work, "stats")) as f:
            stats = json.load(f)
        cost[probes] = stats["file_reads"], stats["file_bytes_fetched"]
    reads, bytes_fetched = (cost[10][i] - cost[0][i] for i in (0, 1))
    ctx.expect((reads, bytes_fetched) == (10, 10 << 16), f"ten probes cost {reads} reads, {bytes_fetched} bytes")


def case_big_file_on_a_node_without_userfaultfd(ctx):
    """A file too big to be fetched whole brings its guest home."""
    node = ctx.stage.node(("--without=userfaultfd",))
    stats = os.path.join(ctx.stage.work, "stats")
    status, out, err = ctx.run([ctx.stage.omxsup, "run", "--on=" + node.address, "--stats=" + stats, "--",
                                ctx.guest("probes_a_big_file")])
    ctx.expect(status == 0 and out.endswith(b"9: 9\n"), f"{status} {out!r} {err!r}")
    told = json.load(open(stats))
    ctx.expect(told["came_home"] == {"mmap": 1}, f"{told['came_home']}")
    ctx.expect("20.0 GiB" in told["processes"][0]["reason"], f"{told['processes']}")


MAPS_AND_UNMAPS = """import mmap, os, sys
def mapped(name, size):
    with open(name, "w+b") as file:
        file.write(name.encode()), file.truncate(size), file.flush()
        os.unlink(name)
        return mmap.mmap(file.fileno(), size, mmap.MAP_PRIVATE)
stays = mapped("stays", 4096)
for i in range(1000):
    mapped(f"small{i}", 4096).close()
    if i % 100 == 99: print("small", flush=True), sys.stdin.readline()
mapped("big", 8 << 20).close()
print("big", flush=True), sys.stdin.readline()
print(stays[:5], "/stays (deleted)" in open("/proc/self/maps").read())
"""


def case_files_that_are_mapped_no_more_are_let_go_of_at_home(ctx):
    """Else the supervisor would run out of descriptors, and a disk out of room."""
    def held():
        directory, names = f"/proc/{tracer_of(process.pid)}/fd", []
        for number in os.listdir(directory):
            with contextlib.suppress(FileNotFoundError):
                names.append(os.path.basename(os.readlink(f"{directory}/{number}")))
        return names
    process = ctx.start(ctx.stage.words("remote", ["python3", "-c", MAPS_AND_UNMAPS]))
    for count in range(100, 1001, 100):
        ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"small\n", f"{count} files were not mapped")
        small = sum(name.startswith("small") for name in held())
        ctx.expect(small < 300, f"{small} of {count} files are still open")
        os.write(process.stdin.fileno(), b"\n")
    ctx.expect(read_line(process.stdout.fileno(), ctx.stage.timeout_s) == b"big\n", "the big file was not mapped")
    wait_until(ctx, lambda: "big (deleted)" not in held(), "a big file that has been removed is still open")
    ctx.run_beside([ctx.stage.omxsup, "migrate", str(process.pid), "home"])
    got = ctx.end(process, b"\n")
    ctx.expect(got == (0, b"b'stays' True\n", b""), f"at home again: {got}")


READS_ALL_TWICE = """import hashlib, mmap, os, sys
with open("big", "w+b") as file:
    for i in range(48): file.write(hashlib.shake_128(bytes([i])).digest(1 << 20))
    file.flush()
    memory = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE)
memory[5000:5003] = b"own"
for _ in range(2): print(hashlib.sha256(memory).hexdigest(), memory[5000:5003])
with open("copy", "wb") as copy: copy.write(memoryview(memory)[1 << 20:3 << 20])
print(hashlib.sha256(open("copy", "rb").read()).hexdigest())
print(os.writev(os.open("copy", os.O_WRONLY), [memory, memory]), hashlib.sha256(open("copy", "rb").read()).hexdigest())
"""


def case_a_mapped_file_may_be_bigger_than_the_nodes_room(ctx):
    native = ctx.run(["python3", "-c", READS_ALL_TWICE])
    node = ctx.stage.node(("--lazy-above=1M", "--lazy-bytes=16M"))
    got = ctx.run([ctx.stage.omxsup, "run", "--on", node.address, "--stats=stats", "--", "python3", "-c", READS_ALL_TWICE])
    ctx.expect(got == native, f"{got}, natively {native}")
    with open(os.path.join(ctx.stage.work, "stats")) as file:
        stats = json.load(file)
    ctx.expect(not stats["came_home"] and stats["file_bytes_fetched"] > 90 << 20, f"nothing came twice: {stats}")
