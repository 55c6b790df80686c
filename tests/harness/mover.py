"""Moves a job's processes as `omxsup migrate` does, but so often that starting that command would be most of it."""
import contextlib
import socket
import struct
import time

from .frames import ASK, MOVED, PLACED, PROTOCOL_VERSION, frame, text

LIST, HOME, AWAY, NEXT_NODE, WHOSE = 1, 2, 4, 5, 6
WISHES = {HOME: "home", AWAY: "away", NEXT_NODE: "next node"}
UNDER_WAY, DONE = 0, 1


class Question:
    def __init__(self, supervisor, wish, pid, timeout_s, place=""):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(timeout_s)
        self.socket.connect(f"\0omxsup/{supervisor}")
        self.socket.sendall(frame(ASK, struct.pack("<IBi", PROTOCOL_VERSION, wish, pid) + text(place.encode())))

    def answers(self):
        """(type, body), until the one that ends them."""
        with self.socket, self.socket.makefile("rb") as stream:
            while len(header := stream.read(16)) == 16:
                length, kind, _, _ = struct.unpack("<IHHQ", header)
                body = stream.read(length)
                yield kind, body
                if kind == MOVED and body[0] != UNDER_WAY:
                    return


def texts(body, at, count):
    found = []
    for _ in range(count):
        length, = struct.unpack_from("<I", body, at)
        found.append(body[at + 4:at + 4 + length].decode())
        at += 4 + length
    return found


def places(supervisor, timeout_s):
    """pid: place"""
    found = {}
    with contextlib.suppress(ConnectionError):
        for kind, body in Question(supervisor, LIST, 0, timeout_s).answers():
            if kind == PLACED:
                found[struct.unpack_from("<i", body)[0]] = texts(body, 4, 2)[1]
            elif body[0] != DONE:
                raise RuntimeError(texts(body, 17, 1)[0])          # else nobody would ever be moved, unseen
    return found


def move(supervisor, pid, wish, timeout_s, place="", then=()):
    """Why it was not, or an empty text; None: its supervisor has ended. TimeoutError if it says nothing for so long.
    The wishes in `then` are sent while the first is under way, and are awaited too."""
    with contextlib.suppress(ConnectionError):
        questions = {each: Question(supervisor, each, pid, timeout_s, place) for each in (wish, *then)}
        return [outcome(question, pid, each, timeout_s) for each, question in questions.items()][0]
    return None


def outcome(question, pid, wish, timeout_s):
    end = time.monotonic() + timeout_s
    for _, body in question.answers():
        if body[0] != UNDER_WAY:
            return "" if body[0] == DONE else texts(body, 17, 1)[0]
        if time.monotonic() > end:
            raise TimeoutError(f"{pid} doesn't {'come' if wish == HOME else 'leave'}: {texts(body, 17, 1)[0]}")
    return None
