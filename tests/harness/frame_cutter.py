"""A link that ends in place of its Nth frame, in whichever direction that goes. Under TLS it counts records."""
import contextlib
import select
import socket
import struct
import threading

TLS_HANDSHAKE = b"\x16\x03"


def first_unit(data, is_tls):
    """The length of the first frame or record, or None while it is incomplete."""
    header, layout = (5, ">3xH") if is_tls else (16, "<I12x")
    length = header + struct.unpack_from(layout, data)[0] if len(data) >= header else None
    return length if length and length <= len(data) else None


class FrameCutter:
    """It serves one connection. `has_cut` is false if that has ended before its Nth frame."""

    def __init__(self, node_address, nth):
        self.node = ("127.0.0.1", int(node_address.rpartition(":")[2]))
        self.left, self.has_cut = nth, False
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "%s:%d" % self.listener.getsockname()
        self.thread = threading.Thread(target=self._serve)
        self.thread.start()

    def _serve(self):
        with contextlib.suppress(OSError), self.listener.accept()[0] as home, \
                socket.create_connection(self.node) as node:
            for end in home, node:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._relay({home: node, node: home}, home.recv(2, socket.MSG_PEEK | socket.MSG_WAITALL) == TLS_HANDSHAKE)

    def _relay(self, peers, is_tls):
        unsent = dict.fromkeys(peers, b"")
        while True:
            for source in select.select(list(peers), [], [])[0]:
                if not (data := source.recv(1 << 20)):
                    return
                unsent[source] += data
                while length := first_unit(unsent[source], is_tls):
                    self.left -= 1
                    if self.left == 0:
                        self.has_cut = True
                        return
                    peers[source].sendall(unsent[source][:length])
                    unsent[source] = unsent[source][length:]

    def close(self):
        with contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)
        self.thread.join()
        self.listener.close()
