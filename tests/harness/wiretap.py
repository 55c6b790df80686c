"""A TCP proxy on loopback in front of a node. It records what passes, and can damage it."""
import contextlib
import socket
import threading


def endpoint(address):
    host, _, port = address.rpartition(":")
    return host, int(port)


class Wiretap:
    def __init__(self, target):
        self.target = target
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        self.connections = []  # For each, what home has sent and what the node has sent.
        self.flips = [False, False]  # Flip a bit in the next bytes from home; from the node.
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                home = self.listener.accept()[0]
                node = socket.create_connection(endpoint(self.target))
                self.connections.append((bytearray(), bytearray()))
                for direction, ends in enumerate([(home, node), (node, home)]):
                    ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    record = self.connections[-1][direction]
                    threading.Thread(target=self._copy, args=(*ends, direction, record), daemon=True).start()

    def _copy(self, source, sink, direction, record):
        with contextlib.suppress(OSError):
            while data := bytearray(source.recv(1 << 16)):
                if self.flips[direction]:
                    self.flips[direction] = False
                    data[-1] ^= 1
                if direction == 0 and not record:
                    data = self.rewrite_first(data)
                record += data
                self.inspect(record, data)
                with contextlib.suppress(OSError):
                    sink.sendall(data)
        # Only this direction ends: the other one may still hold the last frames of an end that has closed.
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_WR)

    def rewrite_first(self, data):
        """For subclasses: what the node gets instead of home's first bytes on a connection."""
        return data

    def inspect(self, record, data):
        """For subclasses: `data` is the end of `record`, and is about to be passed on."""

    def has_seen(self, marker):
        return any(marker in record for connection in self.connections for record in connection)

    def bytes(self):
        return sum(len(record) for connection in self.connections for record in connection)
