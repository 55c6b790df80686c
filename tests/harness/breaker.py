"""A network that breaks: connections to a node that end at any byte, or after some time, with all that is under way.

Runs as a process of the node's user, whom alone the node listens to. What it says is how many connections it has broken,
when its standard input ends.
"""
import os
import random
import selectors
import socket
import struct
import sys
import time

IMAGE, ARRIVAL = 12, 48
BULK_BYTES = 16384
# No frame can be seen under TLS. Both handshakes and the longest hello take fewer bytes than this.
TLS_HANDSHAKE, TLS_GREETING_BYTES = b"\x16\x03", 3500


class Side:
    def __init__(self, connection):
        self.socket, self.waiting = connection, b""            # what it hasn't taken yet


class Connection:
    """From home to the node. Until a job has a process, its link can't be joined anew, and stays whole."""
    def __init__(self, breaker, home, node):
        self.home, self.node, self.breaker = Side(home), Side(node), breaker
        self.begun, self.header, self.left = None, b"", 0
        self.last_moment, self.bytes_left, self.tls_bytes = None, None, 0
        home.setblocking(False)
        node.setblocking(False)

    def may_break_from_now_on(self):
        chance = self.breaker.chance
        self.last_moment = time.monotonic() + chance.uniform(0.001, self.breaker.longest_s)
        self.bytes_left = int(10 ** chance.uniform(0, 8))

    def look_at_frames(self, data):
        """Of what home says at first: its first frame tells what the connection is."""
        if self.tls_bytes or self.begun is None and not self.header and data.startswith(TLS_HANDSHAKE):
            self.tls_bytes += len(data)
            if self.tls_bytes > TLS_GREETING_BYTES and self.last_moment is None:
                self.may_break_from_now_on()
            return
        while data and self.last_moment is None:
            if self.left:
                skipped = min(self.left, len(data))
                data, self.left = data[skipped:], self.left - skipped
                continue
            more = 16 - len(self.header)
            self.header, data = self.header + data[:more], data[more:]
            if len(self.header) < 16:
                return
            self.left, kind = struct.unpack_from("<IH", self.header)
            self.header = b""
            if self.begun is not None and kind in (IMAGE, ARRIVAL) or self.begun is None and kind != 1:
                self.may_break_from_now_on()
            self.begun = True

    def move(self, source, target):
        """False: it ends here."""
        if target.waiting:
            return True
        try:
            data = source.socket.recv(65536)
        except BlockingIOError:
            return True
        except OSError:
            return False
        # A frame is resent whole, so a large one would never pass on a machine that is too slow for the time limit.
        if self.last_moment is not None and len(data) >= BULK_BYTES:
            self.last_moment = time.monotonic() + self.breaker.longest_s
        if source is self.home:
            self.look_at_frames(data)
        if self.bytes_left is not None:
            data = data[:self.bytes_left]
            self.bytes_left -= len(data)
        target.waiting = data
        return bool(data) and self.flush(target) and self.bytes_left != 0

    @staticmethod
    def flush(side):
        try:
            side.waiting = side.waiting[side.socket.send(side.waiting):]
        except BlockingIOError:
            pass
        except OSError:
            return False
        return True


class Breaker:
    def __init__(self, node, listener, seed, longest_s):
        self.node, self.listener, self.chance, self.longest_s = node, listener, random.Random(seed), longest_s
        self.connections, self.broken = {}, 0

    def accept(self):
        home, _ = self.listener.accept()
        node = socket.socket(self.listener.family)
        for end in (home, node) if node.family == socket.AF_INET else ():
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            node.connect(self.node)
        except OSError:
            return home.close()
        connection = Connection(self, home, node)
        self.connections[home] = self.connections[node] = connection

    def end(self, connection):
        self.broken += connection.bytes_left == 0 or self.is_late(connection)
        for side in connection.home, connection.node:
            del self.connections[side.socket]
            side.socket.close()

    @staticmethod
    def is_late(connection):
        return connection.last_moment is not None and time.monotonic() > connection.last_moment

    def turn(self):
        reading = {self.listener: None, sys.stdin: None}
        with selectors.DefaultSelector() as ready:
            for file in reading:
                ready.register(file, selectors.EVENT_READ)
            for connection in set(self.connections.values()):
                for side, other in ((connection.home, connection.node), (connection.node, connection.home)):
                    events = selectors.EVENT_WRITE if side.waiting else 0
                    events |= 0 if other.waiting else selectors.EVENT_READ
                    if events:
                        ready.register(side.socket, events, (connection, side, other))
            found = ready.select(0.002 if self.connections else None)
        for key, events in found:
            if key.fileobj is sys.stdin:
                return False
            if key.fileobj is self.listener:
                self.accept()
                continue
            connection, side, other = key.data
            if side.socket not in self.connections:
                continue
            fine = not events & selectors.EVENT_WRITE or connection.flush(side)
            fine = fine and (not events & selectors.EVENT_READ or connection.move(side, other))
            if not fine:
                self.end(connection)
        for connection in {c for c in self.connections.values() if self.is_late(c)}:
            self.end(connection)
        return True


def main(node, path, seed, longest_s):
    is_tcp = not node.startswith("/")
    if is_tcp:
        node, path = ("127.0.0.1", int(node.rpartition(":")[2])), ("127.0.0.1", 0)
    listener = socket.socket(socket.AF_INET if is_tcp else socket.AF_UNIX)
    listener.bind(path)
    listener.listen(64)
    print("ready", *["%s:%d" % listener.getsockname()] if is_tcp else (), flush=True)
    breaker = Breaker(node, listener, int(seed), float(longest_s))
    while breaker.turn():
        pass
    if not is_tcp:
        os.unlink(path)
    print(breaker.broken, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
