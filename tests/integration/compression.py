"""A slow link compresses pages and file contents."""
import json
import os
import pathlib
import re
import zlib

from context import read_line
from harness import isolation
from harness.rate_limit import rate_limit
from interface import Script
from peer_links import MIB, PeerTap, damage

DATA_BYTES = 32 * MIB
READER = """
import sys, zlib
with open("table", "rb", 0) as file:
    memory = b"".join(iter(lambda: file.read(1 << 16), b""))
while not print(zlib.crc32(memory), flush=True) and sys.stdin.readline():
    pass
"""


class DamagingTap(PeerTap):
    """Breaks home's first connection when it has carried so much in that direction that it is compressing."""

    def __init__(self, node, direction):
        super().__init__(node.address)
        self.direction = direction

    def inspect(self, record, data):
        if record is self.connections[0][self.direction] and len(record) > DATA_BYTES // 3:
            damage(data)


def travel(ctx, *options):
    """A process reads a file on one node, and goes home by way of another. Returns the bytes saved on each way."""
    if not isolation.is_private():
        ctx.skip("a slow network needs root")
    script, table = Script(ctx), b"".join(os.urandom(512) * 2 for _ in range(DATA_BYTES // 1024))
    pathlib.Path(ctx.stage.work, "table").write_bytes(table)
    alpha, beta = (DamagingTap(ctx.stage.node(options, name=name), way) for way, name in enumerate(["alpha", "beta"]))
    with rate_limit("lo", "500mbit"):
        job = script.start("run", "--on", alpha.address, "--stats=stats", "--recover=off", "--",
                           "/usr/bin/python3", "-Sc", READER)
        read_line(job.stdout.fileno(), ctx.stage.timeout_s)
        script.call("migrate", job.pid, beta.address)
        script.call("migrate", job.pid, "home")
    script.ends(job, 0, out=rf"\A{zlib.crc32(table)}$", given=b"\n")
    ctx.expect(len(alpha.connections) > 1 and len(beta.connections) > 2, "a link was not rejoined")
    ctx.expect(beta.bytes_from(True) > MIB, "the pages have not taken a peer link")
    links = [json.loads(text) for text in re.findall(r'"link": ({.*?})', script.report("stats"))]
    saved = {way: sum(link[f"bytes_saved_{way}"] for link in links) for way in ("to_node", "to_home")}
    return saved | {"between nodes": max(0, DATA_BYTES - beta.bytes_from(True))}


def case_a_slow_link_compresses_and_can_be_rejoined(ctx):
    saved = travel(ctx)
    ctx.expect(min(saved.values()) > DATA_BYTES / 8, f"the bytes saved are {saved}")


def case_a_node_without_compression_gets_and_sends_none(ctx):
    saved = travel(ctx, "--without=compression")
    ctx.expect(not any(saved.values()), f"the bytes saved are {saved}")
