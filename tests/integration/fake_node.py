"""A node that has no guests: what home does for a peer that says this and that. Speaks docs/internals/protocol.md."""
import errno
import os
import select
import socket
import struct

from harness.frames import (ACTIVITY, ARRIVAL, CACHE, CALL, CLOCK, EXPECT, EXPECTED, GO_ON, GONE, HELLO, IMAGE,
                            IMAGE_DONE, NAMES, PAGES, PING, PROC_ASK, PROC_TOLD, READY, REPLY, USED, frame, text)

READ, WRITE, LSEEK, CLONE, GETPPID = 0, 1, 8, 56, 110
TOKEN = bytes(range(16))


def call(tid, number, arguments, *pieces):
    """Pieces: (n, bytes) of each buffer; n alone for one that home fills."""
    arguments = list(arguments) + [0] * (6 - len(arguments))
    body = struct.pack("<iI6Q", tid, number, *arguments)
    for size, data in pieces:
        body += struct.pack("<I", size) + data
    return body


class Peer:
    def __init__(self, connection):
        self.socket = connection
        self.socket.settimeout(5)
        self.frames = 0

    def send(self, kind, body=b"", number=0):
        self.socket.sendall(frame(kind, body, number))

    def receive(self):
        """(type, id, body); (0, 0, b"") at the end."""
        header = self._exactly(16)
        if not header:
            return 0, 0, b""
        length, kind, _, number = struct.unpack("<IHHQ", header)
        body = self._exactly(length)
        self.frames += 1
        return self.receive() if self._is_no_news(kind, number, body) else (kind, number, body)

    def frames_so_far(self):
        """How many frames have come, those without news that have not been received yet included."""
        while select.select([self.socket], [], [], 0)[0]:
            length, kind, _, number = struct.unpack("<IHHQ", self._exactly(16))
            assert self._is_no_news(kind, number, self._exactly(length)), kind
            self.frames += 1
        return self.frames

    def _is_no_news(self, kind, number, body):
        """The time is told now and then, unasked; a slow node is probed; and `omxsup ps` in a test beside this one asks about our process, too."""
        if kind == ACTIVITY:
            self.send(ACTIVITY, struct.pack("<I", 0))
        if kind == PROC_ASK:
            self.send(PROC_TOLD, struct.pack("<iII", errno.ESRCH, 0, 0), number)
        return kind in (PROC_ASK, ACTIVITY, CACHE, NAMES) or (kind, body) == (PING, b"") or kind == CLOCK and body[:8] == bytes(8)

    def _exactly(self, size):
        data = b""
        while len(data) < size:
            try:
                more = self.socket.recv(size - len(data))
            except ConnectionResetError:
                more = b""
            if not more:
                return b""
            data += more
        return data


class FakeNode:
    def __init__(self, path):
        self.address = "unix:" + path
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(path)
        os.chmod(path, 0o777)
        self.listener.listen(8)
        self.listener.settimeout(5)

    def accept(self):
        return Peer(self.listener.accept()[0])

    def take_link(self):
        """A job's."""
        self.link = self.accept()
        kind, _, body = self.link.receive()
        assert kind == HELLO, kind
        version, _, pid_max = struct.unpack_from("<III", body)
        numbers_and_cpu = body[16:152]
        asked = struct.pack("<q", 1)
        numbers = struct.pack("<IIII", version, 0, pid_max, 0)
        self.link.send(HELLO, numbers + numbers_and_cpu + asked + bytes(4) + TOKEN + text(b"fake") + text(b"") * 3 + bytes(5))
        kind, _, body = self.link.receive()
        assert (kind, body[:8], len(body)) == (CLOCK, asked, 48), (kind, body)
        self.version = version

    def take_image(self):
        """Of a job's first process, which is left waiting."""
        self.take_link()
        self.pid = self.expect(EXPECT)
        assert self.expect(IMAGE) == self.pid

    def take_job(self):
        """Takes a job's link and its first process, whose pid is known afterwards."""
        self.take_image()
        self.link.send(IMAGE_DONE, struct.pack("<i", self.pid) + text(b""))
        # Answered once the deputy stands ready.
        self.link.send(CALL, call(self.pid, GETPPID, []), 1)
        kind, number, _ = self.link.receive()
        assert (kind, number) == (REPLY, 1), (kind, number)

    def expect(self, *kinds):
        """The process that the next frame is about, which must be one of these; the last one of its pages."""
        kind, _, body = self.link.receive()
        while kind == PAGES and not body[12]:
            kind, _, body = self.link.receive()
        assert kind in kinds, f"{kind}, not {kinds}"
        return struct.unpack_from("<i", body)[0]

    def take_arrival(self):
        """A process that was running at home. It is never heard of again."""
        pid = struct.pack("<i", self.expect(EXPECT))
        self.link.send(EXPECTED, pid + b"\0\0")                   # and no room for its memory while it runs
        self.expect(USED), self.expect(ARRIVAL)
        self.link.send(READY, pid + text(b""))
        self.expect(PAGES)
        self.link.send(IMAGE_DONE, pid + text(b""))
        self.expect(GO_ON)

    def end_process(self, status=0):
        self.link.send(GONE, struct.pack("<ii8Q", self.pid, status << 8, *[0] * 8))

    def close(self):
        self.listener.close()
        os.unlink(self.address.removeprefix("unix:"))
