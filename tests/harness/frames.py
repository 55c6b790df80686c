"""Frames of the protocol (docs/internals/protocol.md), as far as tests speak it by hand."""
import struct

PROTOCOL_VERSION = 32
HELLO, REFUSE, CALL, REPLY, IMAGE, IMAGE_DONE, KILL, GONE = 1, 2, 10, 11, 12, 13, 15, 16
PING, PONG, READY, PAGES, CLOCK = 23, 24, 33, 34, 38
LEAVE, LET_COME, HOMECOMING, COME, PAGES_AHEAD = 30, 31, 32, 40, 57
PROC_ASK, PROC_TOLD, CACHE, NAMES = 35, 36, 75, 76
REJOIN, JOIN_PEER, ACTIVITY = 52, 81, 84
ASK, PLACED, MOVED, ARRIVAL, GO_ON, EXPECT, EXPECTED, USED = 41, 42, 43, 48, 49, 50, 51, 58


def frame(kind, body=b"", number=0):
    return struct.pack("<IHHQ", len(body), kind, 0, number) + body


def text(s):
    return struct.pack("<I", len(s)) + s
