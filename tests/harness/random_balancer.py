"""Stands in for a cluster's daemon, and proposes a random move for every report of a supervisor."""
import os
import random
import selectors
import socket
import struct
import threading

DAEMON_FRAME, VERSION = 68, 2
REPORT, PROPOSAL, OUTCOME = range(3)
HEADER = struct.Struct("<IHHQ")
CPU_FEATURES_BYTES = 128


class Fields:
    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, layout):
        values = struct.unpack_from("<" + layout, self.data, self.at)
        self.at += struct.calcsize("<" + layout)
        return values

    def text(self):
        return self.take(f"{self.take('I')[0]}s")[0].decode()


class RandomBalancer(threading.Thread):
    """Use it in a `with` statement. `moves` counts those that have succeeded, by "home" and "away"."""

    def __init__(self, path, nodes, seed, moves, own_user_only=True):
        super().__init__(daemon=True)
        self.own_user_only = own_user_only
        self.path, self.places, self.chance, self.moves = path, ["", *nodes], random.Random(seed), moves
        self.selector, self.proposed, self.last = selectors.DefaultSelector(), {}, 0
        self.listener = socket.create_server(path, family=socket.AF_UNIX)
        os.chmod(path, 0o777)
        self.stop, self.stopped = socket.socketpair()
        for each in self.listener, self.stopped:
            self.selector.register(each, selectors.EVENT_READ)

    def __enter__(self):
        self.start()

    def __exit__(self, *_):
        self.stop.close()
        self.join()
        os.unlink(self.path)
        for key in self.selector.get_map().values():
            key.fileobj.close()
        self.selector.close()

    def run(self):
        while True:
            for key, _ in self.selector.select():
                if key.fileobj is self.stopped:
                    return
                if key.fileobj is self.listener:
                    self.selector.register(self.listener.accept()[0], selectors.EVENT_READ)
                    continue
                try:
                    length = HEADER.unpack(key.fileobj.recv(HEADER.size, socket.MSG_WAITALL))[0]
                    self.on_message(key.fileobj, Fields(key.fileobj.recv(length, socket.MSG_WAITALL)))
                except (OSError, struct.error):
                    self.selector.unregister(key.fileobj).fileobj.close()

    def on_message(self, client, fields):
        _, kind = fields.take("HB")
        if kind == OUTCOME:
            _, place = self.proposed.pop(fields.take("Q")[0])
            self.moves["away" if place else "home"] += not fields.text()
            return
        if kind != REPORT:
            return
        candidates = []
        for _ in range(fields.take("I")[0]):
            pid = fields.take("iQi")[0]
            fields.text(), fields.text(), fields.text(), fields.take("??7fI?f?")
            fields.take(f"{fields.take('I')[0] * CPU_FEATURES_BYTES}x")
            fields.text(), fields.take("?Bf4I")  # Its rules, whose lists are empty without a policy.
            if all(pid != moving for moving, _ in self.proposed.values()):
                candidates.append(pid)
        if candidates:
            self.propose(client, self.chance.choice(candidates), self.chance.choice(self.places))

    def propose(self, client, pid, place):
        self.last += 1
        self.proposed[self.last] = pid, place
        body = struct.pack(f"<HBQiI{len(place)}s?", VERSION, PROPOSAL, self.last, pid, len(place), place.encode(),
                           self.own_user_only)
        client.sendall(HEADER.pack(len(body), DAEMON_FRAME, 0, 0) + body)
