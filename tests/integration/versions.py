"""What this release does for a home or a command of the next one, and of one that is too far away."""
import socket
import struct

from harness.frames import ASK, HELLO, MOVED, PLACED, PROTOCOL_VERSION, REFUSE, frame, text
from harness.processes import PATIENCE_S, descendants
from harness.wiretap import Wiretap, endpoint
from secure_links import plain_node
from ssh_nodes import expect_echo, start_echo

LAST_FRAME_OF_VERSION_30 = 70
NEW_FIELD = b"a field of the next version"


class FromNextRelease(Wiretap):
    """Gives home's hello the next version."""

    def rewrite_first(self, data):
        length, kind = struct.unpack_from("<IH", data)
        if kind != HELLO:
            return data
        return frame(HELLO, struct.pack("<I", PROTOCOL_VERSION + 1) + data[20:16 + length] + NEW_FIELD)


class FromPreviousRelease(Wiretap):
    """Gives home's hello the previous version, which has no features."""

    def rewrite_first(self, data):
        length, kind = struct.unpack_from("<IH", data)
        return frame(HELLO, struct.pack("<I", PROTOCOL_VERSION - 1) + data[20:12 + length]) if kind == HELLO else data


def frame_types(record):
    types, at = set(), 0
    while at + 16 <= len(record):
        length, kind = struct.unpack_from("<IH", record, at)
        types.add(kind)
        at += 16 + length
    return types


def case_a_link_of_the_previous_version_has_no_newer_frames(ctx):
    tap = FromPreviousRelease(plain_node(ctx).address)
    script = "seq 99999 | cat >f; python3 -c 'import mmap; f = open(\"f\", \"r+\"); print(mmap.mmap(3, 0)[-6:])'"
    got = ctx.run([ctx.stage.omxsup, "run", "--on", tap.address, "sh", "-c", script])
    ctx.expect(got == (0, b"b'99999\\n'\n", b""), got)
    for record in tap.connections[0]:
        ctx.expect(max(frame_types(record)) <= LAST_FRAME_OF_VERSION_30, f"frames: {frame_types(record)}")


def first_answer(connection, request):
    with connection, connection.makefile("rb") as stream:
        connection.settimeout(PATIENCE_S)
        connection.sendall(request)
        length, kind = struct.unpack_from("<IH", stream.read(16))
        return kind, stream.read(length)


def ask(supervisors, version, wish, pid):
    for supervisor in supervisors:
        connection = socket.socket(socket.AF_UNIX)
        if connection.connect_ex(f"\0omxsup/{supervisor}") == 0:
            more = NEW_FIELD if version > PROTOCOL_VERSION else b""
            return first_answer(connection, frame(ASK, struct.pack("<IBi", version, wish, pid) + text(b"") + more))
        connection.close()
    raise RuntimeError("no supervisor listens")


def case_the_next_release_is_served_and_others_are_told_why_not(ctx):
    node = plain_node(ctx)
    tap = FromNextRelease(node.address)
    job, pid = start_echo(ctx, [ctx.stage.omxsup, "run", "--on", tap.address])
    expect_echo(ctx, job, b"it runs")
    sent, answered = (struct.unpack_from("<I", record, 16)[0] for record in tap.connections[0])
    ctx.expect((sent, answered) == (PROTOCOL_VERSION + 1, PROTOCOL_VERSION), f"{sent} is answered with {answered}")
    list_them, bring_home = 1, 2
    ctx.expect(ask(descendants(), PROTOCOL_VERSION + 1, list_them, 0)[0] == PLACED, "the job is not listed")
    kind, body = ask(descendants(), PROTOCOL_VERSION + 1, bring_home, pid)
    ctx.expect(kind == MOVED and body[0] in (0, 1), f"the move is refused: {body!r}")
    for version in 29, PROTOCOL_VERSION + 2:
        ctx.expect(b"this command %d" % version in ask(descendants(), version, list_them, 0)[1], f"{version} is served")
        hello = frame(HELLO, struct.pack("<I", version))
        kind, why = first_answer(socket.create_connection(endpoint(node.address)), hello)
        ctx.expect(kind == REFUSE and b"speaks protocol %d" % version in why, f"{version} gets {why!r}")
    ctx.expect(ctx.end(job) == (0, b"", b""), "the job has not ended well")
