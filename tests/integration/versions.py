"""What this release does for peers of the previous and the next one, and of those that are too far away."""
import os
import socket
import struct

from fake_node import FakeNode
from harness.frames import ASK, HELLO, MOVED, PLACED, PROTOCOL_VERSION, REFUSE, frame, text
from harness.processes import PATIENCE_S, descendants
from harness.wiretap import Wiretap, endpoint
from secure_links import plain_node
from ssh_nodes import expect_echo, start_echo

VERSION_OF_0_4, FEATURES_OF_0_3 = 31, 511
WAY_TO_UPGRADE = b"runs a release before 0.4: upgrade it to 0.4.0 first"
NEW_FIELD = b"a field of the next version"


class FromNextRelease(Wiretap):
    """Gives home's hello the next version."""

    def rewrite_first(self, data):
        length, kind = struct.unpack_from("<IH", data)
        if kind != HELLO:
            return data
        return frame(HELLO, struct.pack("<I", PROTOCOL_VERSION + 1) + data[20:16 + length] + NEW_FIELD)


def hello_with(body, version, features=None):
    """Home's hello ends with its features."""
    end = body[-4:] if features is None else struct.pack("<I", features)
    return frame(HELLO, struct.pack("<I", version) + body[4:-4] + end)


class FromEarlierRelease(Wiretap):
    """Gives home's hello the version of release 0.4.0, and perhaps other features."""

    def __init__(self, address, features=None):
        self.features = features
        super().__init__(address)

    def rewrite_first(self, data):
        length, kind = struct.unpack_from("<IH", data)
        return hello_with(data[16:16 + length], VERSION_OF_0_4, self.features) if kind == HELLO else data


def case_a_home_of_0_4_is_served_and_one_of_0_3_is_told_how_to_upgrade(ctx):
    node = plain_node(ctx)
    got = ctx.run([ctx.stage.omxsup, "run", "--on", FromEarlierRelease(node.address).address, "echo", "served"])
    ctx.expect(got == (0, b"served\n", b""), got)
    tap = FromEarlierRelease(node.address, FEATURES_OF_0_3)
    status, out, err = ctx.run([ctx.stage.omxsup, "run", "--on", tap.address, "echo", "served"])
    ctx.expect((status, out) == (125, b"") and b"home " + WAY_TO_UPGRADE in err, f"{status} {out!r} {err!r}")


def case_a_node_before_0_4_is_refused_with_the_way_to_upgrade(ctx):
    for version in VERSION_OF_0_4, VERSION_OF_0_4 - 1:
        node = FakeNode(os.path.join(ctx.stage.directory, "fake"))
        job = ctx.start([ctx.stage.omxsup, "run", "--on", node.address, "echo", "served"])
        link = node.accept()
        link.socket.sendall(hello_with(link.receive()[2], version, FEATURES_OF_0_3))
        status, out, err = ctx.end(job, b"")
        ctx.expect((status, out) == (125, b"") and WAY_TO_UPGRADE in err, f"{version}: {status} {out!r} {err!r}")
        node.close()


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
    for version, remedy in (30, WAY_TO_UPGRADE), (PROTOCOL_VERSION + 2, b"install the same omxsup"):
        ctx.expect(b"this command %d" % version in ask(descendants(), version, list_them, 0)[1], f"{version} is served")
        hello = frame(HELLO, struct.pack("<I", version))
        kind, why = first_answer(socket.create_connection(endpoint(node.address)), hello)
        ctx.expect(kind == REFUSE and remedy in why, f"{version} gets {why!r}")
    ctx.expect(ctx.end(job) == (0, b"", b""), "the job has not ended well")
