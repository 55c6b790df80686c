"""A network with a way to go: what is said over a connection arrives later, each time by another moment. What was said over one
connection may so come before what had been said over another one before.

Runs as a process of the node's user, whom alone the node listens to, until its standard input ends.
"""
import collections
import os
import random
import selectors
import socket
import sys
import time


class Way:
    """One direction of a connection. In order, as every stream."""
    def __init__(self, source, target):
        self.source, self.target = source, target
        self.under_way, self.ended, self.closed = collections.deque(), False, False

    def arrives_at(self):
        return self.under_way[0][0] if self.under_way else None


class Distance:
    kMostUnderWay = 1 << 22

    def __init__(self, node, listener, seed, longest_s):
        self.node, self.listener, self.longest_s = node, listener, longest_s
        self.chance, self.ways = random.Random(seed), []

    def accept(self):
        home, _ = self.listener.accept()
        node = socket.socket(self.listener.family)
        node.connect(self.node)
        for end in home, node:
            end.setblocking(False)
            if end.family == socket.AF_INET:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.ways += [Way(home, node), Way(node, home)]

    def take(self, way):
        try:
            data = way.source.recv(1 << 18)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        way.ended = not data
        last = way.under_way[-1][0] if way.under_way else 0
        way.under_way.append((max(last, time.monotonic() + self.chance.uniform(0, self.longest_s)), data))

    @staticmethod
    def deliver(way):
        """What has arrived by now."""
        while way.under_way and way.under_way[0][0] <= time.monotonic():
            moment, data = way.under_way.popleft()
            try:
                if data:
                    rest = data[way.target.send(data):]
                else:
                    way.closed, rest = True, b""
                    way.target.shutdown(socket.SHUT_WR)
            except BlockingIOError:
                rest = data
            except OSError:
                way.closed, rest = True, b""
            if rest:
                return way.under_way.appendleft((moment + 0.0002, rest))

    def turn(self):
        ready = selectors.DefaultSelector()
        with ready:
            ready.register(self.listener, selectors.EVENT_READ)
            ready.register(sys.stdin, selectors.EVENT_READ)
            for way in self.ways:
                if not way.ended and sum(len(data) for _, data in way.under_way) < self.kMostUnderWay:
                    ready.register(way.source, selectors.EVENT_READ, way)
            next_moment = min((way.arrives_at() for way in self.ways if way.under_way), default=None)
            found = ready.select(None if next_moment is None else max(next_moment - time.monotonic(), 0))
        for key, _ in found:
            if key.fileobj is sys.stdin:
                return False
            if key.fileobj is self.listener:
                self.accept()
            else:
                self.take(key.data)
        for way in self.ways:
            self.deliver(way)
        self.forget_ended()
        return True

    def forget_ended(self):
        """Both ways of a connection are over together."""
        pairs = list(zip(self.ways[::2], self.ways[1::2]))
        for there, back in pairs:
            if there.closed and back.closed:
                there.source.close(), there.target.close()
        self.ways = [way for there, back in pairs if not (there.closed and back.closed) for way in (there, back)]


def main(node, path, seed, longest_s):
    is_tcp = not node.startswith("/")
    if is_tcp:
        node, path = ("127.0.0.1", int(node.rpartition(":")[2])), ("127.0.0.1", 0)
    listener = socket.socket(socket.AF_INET if is_tcp else socket.AF_UNIX)
    listener.bind(path)
    listener.listen(64)
    print("ready", *["%s:%d" % listener.getsockname()] if is_tcp else (), flush=True)
    distance = Distance(node, listener, int(seed), float(longest_s))
    while distance.turn():
        pass
    if not is_tcp:
        os.unlink(path)


if __name__ == "__main__":
    main(*sys.argv[1:])
