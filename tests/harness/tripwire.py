"""A way to a node on which something happens just when a frame of a given kind is under way: it has left, and hasn't arrived."""
import contextlib
import socket
import struct
import threading

from . import frames

HEADER = struct.Struct("<IHHQ")
TLS_HEADER = struct.Struct(">3xH")


class Tripwire:
    """Threads of the test's own process: the node has to be the same user's."""
    def __init__(self, node, path):
        self.node, self.address = node.address.removeprefix("unix:"), "unix:" + path
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(path)
        self.listener.listen(16)
        self.lock, self.sockets, self.armed = threading.Lock(), [], None
        self.page_frames = frames.PAGES_AHEAD                      # what a peer link carries now
        self.tripped = threading.Event()
        threading.Thread(target=self.accept, daemon=True).start()

    def arm(self, kind, to_node, act):
        """Once. The frame goes on behind `act()`, if it still can."""
        self.armed = kind, to_node, act

    def cut(self):
        """All connections that there are; new ones work."""
        with self.lock:
            for each in self.sockets:
                self.end(each)

    def close(self):
        self.end(self.listener)
        self.listener.close()
        self.cut()

    @staticmethod
    def end(each):
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                near, far = self.listener.accept()[0], socket.socket(socket.AF_UNIX)
                if far.connect_ex(self.node):
                    self.end(self.listener)                        # as the node, it takes nobody any more
                    return near.close()
                with self.lock:
                    self.sockets += near, far
                for source, target in (near, far), (far, near):
                    threading.Thread(target=self.pass_on, args=(source, target, target is far), daemon=True).start()

    def units(self, stream):
        """Yields the kind and bytes of each frame. A peer link goes on under TLS, where a long record stands for pages."""
        is_first = True
        while len(header := stream.read(HEADER.size)) == HEADER.size:
            length, kind, _, _ = HEADER.unpack(header)
            self.page_frames = {frames.EXPECT: frames.PAGES_AHEAD, frames.READY: frames.PAGES}.get(kind, self.page_frames)
            yield kind, header + stream.read(length)
            if kind == frames.JOIN_PEER and length or kind == frames.PONG and is_first:
                break
            is_first = False
        while len(header := stream.read(TLS_HEADER.size)) == TLS_HEADER.size:
            length, = TLS_HEADER.unpack(header)
            yield self.page_frames if length > 4096 else None, header + stream.read(length)

    def pass_on(self, source, target, to_node):
        with contextlib.suppress(OSError), source.makefile("rb") as stream:
            for kind, data in self.units(stream):
                if self.armed and self.armed[:2] == (kind, to_node):
                    act, self.armed = self.armed[2], None
                    act()
                    self.tripped.set()
                target.sendall(data)
        self.end(target)
