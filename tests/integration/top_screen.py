"""`omxsup top` in tmux."""
import contextlib
import json
import os
import re
import socket
import struct
import threading

from harness import isolation
from harness.cluster import await_value
from harness.frames import frame, text
from harness.random_balancer import DAEMON_FRAME, HEADER, VERSION
from interface import NODE_ROW, PS_ROW, Script

NODES_QUERY, NODE_LIST = 3, 4


class Tmux:
    def __init__(self, ctx):
        self.ctx = ctx

    def run(self, *words):
        return self.ctx.run_beside(["tmux", "-u", "-S", "tmux.socket", "-f", "/dev/null", *map(str, words)])[1].decode()

    def shows(self, pattern, after=()):
        for key in after:
            self.run("send-keys", key)
        return await_value(lambda: self.run("capture-pane", "-p"),
                           lambda screen: re.search(pattern, screen, re.MULTILINE), pattern)


@contextlib.contextmanager
def in_tmux(ctx, *command):
    tmux = Tmux(ctx)
    tmux.run("set", "-g", "status", "off", ";", "new-session", "-d", "-x", 80, "-y", 24, *command)
    try:
        yield tmux
    finally:
        tmux.run("kill-server")


def top(ctx):
    return in_tmux(ctx, "sh", "-c", '"$0" top; echo "status $?"; read line', ctx.stage.omxsup)


def case_top_steers_processes_and_expels_guests(ctx):
    if not isolation.is_private():
        ctx.skip("top would select another test's process")
    script = Script(ctx)
    beta = script.node("beta", env={"OMXSUP_DAEMON": ctx.stage.directory + "/other"})
    alpha = script.node("alpha", "--join", beta.address)
    first, second = sorted((script.job("--on", alpha.address) for _ in range(2)), key=lambda job: job.pid)
    with top(ctx) as tmux:
        tmux.shows(rf"alpha has 2 guests.*\nNODE.*\nalpha +\*.*\[.*\[.*\[.*\nbeta .*\n"
                   rf" +PID.*\n *{first.pid} +\S+ +alpha")
        tmux.shows(rf"{second.pid} .* yes ", after=["Down", "l"])
        tmux.shows(f"{second.pid} is unlocked", after="l")
        tmux.shows(rf"^ *{second.pid} +\S+ +home", after="h")
        tmux.shows("is at home: it was asked", after="w")
        tmux.shows(r"to \[beta\]", after=["Space", "Tab", "Down", "m"])
        tmux.shows(rf"^ *{second.pid} +\S+ +beta", after=["Enter"])
        tmux.shows(rf"OWNER.*\n.* {first.pid} ", after="g")
        tmux.shows(r"\Aalpha has 0 guests, and is closed.*\(block", after=["Space", "e", "y", "Enter"])
        script.has_left_node(first.pid)
        tmux.shows("status 0", after=["Space", "q"])
    script.call("top", "--once", out=rf"^ *{second.pid} +\S+ +beta +\d+ ")
    view = json.loads(script.call("top", "--json")[0])
    script.has(view["nodes"][1], NODE_ROW)
    script.has(view["processes"][0], PS_ROW)
    ctx.expect(view["node"]["block"], view)
    for job in first, second:
        script.ends(job, 7, given=b"\n")


def list_many_nodes(listener):
    rows = [text(f"n{number:03}é\x1b[2J".encode()) + text(b"127.0.0.1:%d" % number)
            + struct.pack("<?HHI4f", number == 0, 8, number % 9, 1000, 1, number % 9, 0, 0) + text(b"")
            + struct.pack("<?I", 0, 4000)
            for number in range(1000)]
    with contextlib.suppress(OSError):
        while True:
            with listener.accept()[0] as client, contextlib.suppress(ConnectionError):
                if client.recv(HEADER.size + 3, socket.MSG_WAITALL)[-1:] == bytes([NODES_QUERY]):
                    client.sendall(frame(DAEMON_FRAME,
                                         struct.pack("<HBI", VERSION, NODE_LIST, len(rows)) + b"".join(rows)))


def case_top_scrolls_a_thousand_nodes_and_resizes(ctx):
    with socket.create_server(ctx.stage.environment()["OMXSUP_DAEMON"], family=socket.AF_UNIX) as listener:
        os.chmod(listener.getsockname(), 0o777)
        threading.Thread(target=list_many_nodes, args=[listener], daemon=True).start()
        with top(ctx) as tmux:
            lines = tmux.shows(r"\ANodes: 1000.*\n.*\nn000é\?\[2J[\s\S]*q quit").splitlines()
            ctx.expect(len(lines) == 24 and lines[-1].endswith("q quit"), lines)
            tmux.shows(r"^n998.* 8 +\[\|{11}\] 8\.0 .*\nn999", after=["Tab", "End"])
            for width, height, pattern in (10, 3, r"\ANodes: 100$"), (139, 50, r"^n998.*\[\|{30}\]"):
                tmux.run("resize-window", "-x", width, "-y", height)
                tmux.shows(pattern)
            tmux.shows("status 0", after="q")
        Script(ctx).call("top", out="^n999")


def case_top_sorts_filters_and_signals(ctx):
    if not isolation.is_private():
        ctx.skip("top would select another test's process")
    script = Script(ctx)
    nodes = [script.node(f"workstation-0{number}") for number in (1, 2)]
    words = [ctx.stage.omxsup, "run", "--on"]
    idle = ctx.start([*words, nodes[0].address, "sh", "-c", "echo; read line", "idler"])
    busy = ctx.start([*words, nodes[1].address, "sh", "-c", "echo; while :; do :; done", "spinner"])
    for job in idle, busy:
        job.stdout.readline()
    said = script.call("top", "--once", "--sort=place", "--filter=workstation")[0]
    places = re.findall(r"^ *\d+ +\S+ +(\S+) .* sh -c .* (?:idler|spinner)$", said, re.M)
    ctx.expect(places == ["workstation-01", "workstation-02"], f"the nodes cannot be told apart: {said}")
    with top(ctx) as tmux:
        tmux.shows(rf"^ *{idle.pid} .*\n *{busy.pid} ")
        tmux.shows(rf"by cpu\n *{busy.pid} .* R +off +\d+:\d\d.* sh -c .*\n *{idle.pid} .* S +off +0:00", after="s")
        tmux.shows(rf"/spin\n *{busy.pid} .*\n\n", after=["/", "SPIN", "Enter"])
        tmux.shows("is no signal", after=["x", "nonsense", "Enter"])
        tmux.shows(rf"^ *{busy.pid} .* T ", after=["x", "sigstop", "Enter"])
        tmux.shows(r"/spin\n\n", after=["x", "9", "Enter"])
        busy.communicate(timeout=ctx.stage.timeout_s)
        ctx.expect(busy.returncode == -9, "the signal has not arrived")
        tmux.shows("status 0", after="q")
    ctx.expect(ctx.end(idle, b"\n")[0] == 0, "the other process has not ended well")
