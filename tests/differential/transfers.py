"""Moves over a slow cable, on which pages are compressed, and nodes that die while pages pass between them."""
import concurrent.futures
import re
import subprocess

from harness.rate_limit import rate_limit

from .events import event, kill, move
from .jobs import FIRST, NODES, do, step
from .waiting import await_true


def slow_transfers(chance, victim):
    """They are a job of their own, so that no exposed process is lost with the node."""
    source, destination = chance.sample(NODES, 2)

    def fill():
        return do(FIRST, f"ballast {chance.randint(20, 28)} {chance.randrange(1000)}")
    check, dying = do(FIRST, "sum-ballast"), source if victim == "source" else destination
    return [fill(), step(f"move-slowly {destination} {FIRST}"), check, step(f"move-slowly {source} {FIRST}"), check,
            fill(), step(f"checkpoint {FIRST}"), step(f"kill-in-move {source} {destination} {dying} {FIRST}"), check,
            step("restart")]


@event
def move_slowly(play, node, name):
    with rate_limit(play.testbed.site.nodes[node].host.cable, "500mbit"):
        move(play, node, name)


def bytes_received(host, sender):
    words = ["nsenter", f"--net=/proc/{host.pid}/ns/net", "ss", "--tcp", "--info", "dst", sender.address]
    return sum(map(int, re.findall(rb"bytes_received:(\d+)", subprocess.check_output(words))))


@event
def kill_in_move(play, source, destination, victim, name):
    """The move may fail, or go through home."""
    sender, receiver = (play.testbed.site.nodes[node].host for node in (source, destination))
    with concurrent.futures.ThreadPoolExecutor() as pool, rate_limit(receiver.cable, "30mbit"):
        before = bytes_received(receiver, sender)
        asked = pool.submit(play.testbed.omxsup, "migrate", play.actors[name].pid, destination)
        await_true(lambda: asked.done() or bytes_received(receiver, sender) > before + (1 << 20), "pages to flow")
        play.reached[f"event: killed {'source' if victim == source else 'destination'} of pages"] += not asked.done()
        kill(play, victim)
    asked.result()
