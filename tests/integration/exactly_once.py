"""A guest that writes a hash chain, with its link cut at every frame in turn. No run may give a wrong chain."""
import collections
import concurrent.futures
import itertools
import os
import pathlib
import random
import subprocess

from harness.frame_cutter import FrameCutter
from harness.killer import RECOVERY_LINE
from harness.member import Member

LINKS, AT_ONCE = 6, 6
# Under auto, a process that only sleeps gets no checkpoint.
COMPUTING_MS = {"auto": 400, "always": 0}


def valid_links(text):
    """None unless the text is a beginning of a chain."""
    state = 0
    for number, line in enumerate(text.splitlines(keepends=True), 1):
        words = line.split()
        if len(words) != 3 or not line.endswith(b"\n") or int(words[1]) != number:
            return None
        state = ((state ^ int(words[0], 16)) * 1099511628211 + number) % 2**64
        if int(words[2], 16) != state:
            return None
    return text.count(b"\n")


class Chains:
    def __init__(self, ctx, words, node_address):
        self.ctx, self.words, self.node_address = ctx, words, node_address
        self.program, self.runs = ctx.guest("writes_a_chain"), itertools.count()

    def run(self, mode, nth):
        """Returns how the run has ended, or what is wrong with it."""
        directory = pathlib.Path(self.ctx.stage.work, str(next(self.runs)))
        directory.mkdir()
        self.ctx.user.give(directory)
        (directory / "input").write_bytes(bytes(range(1, LINKS + 1)))
        cutter = FrameCutter(self.node_address, nth)
        words = self.words("run", "--insecure", "--grace=0", f"--recover={mode}", "--on", cutter.address, self.program,
                           LINKS, COMPUTING_MS[mode])
        # No preexec_fn, which is not safe beside threads.
        with open(directory / "input", "rb") as given:
            job = self.ctx.stage.start(words, cwd=directory, stdin=given, stdout=subprocess.PIPE,
                                       stderr=subprocess.PIPE,
                                       preexec_fn=None, **self.as_user())
        out, err = job.communicate(timeout=self.ctx.stage.timeout_s)
        cutter.close()
        logged = (directory / "chain").read_bytes() if (directory / "chain").exists() else b""
        rest, recoveries = RECOVERY_LINE.subn(b"", err)
        if (job.returncode, rest, valid_links(out), logged) == (0, b"", LINKS, out):
            return "uncut" if not cutter.has_cut else "recovered" if recoveries else "whole"
        if job.returncode == 125 and not logged and b"is lost" not in err:
            return "not begun"
        is_exposed = job.returncode == 125 and mode == "auto" and b"no rollback is possible, because it has made" in err
        if is_exposed and None not in (valid_links(out), valid_links(logged)) and logged.startswith(out):
            return "exposed"
        self.ctx.expect(False, f"{mode}, cut at frame {nth}: status {job.returncode}, {out!r}, {logged!r}, {err!r}")
        return "wrong"

    def as_user(self):
        return {"user": self.ctx.user.uid, "group": self.ctx.user.gid, "extra_groups": []} if os.getuid() == 0 else {}

    def cut_at_every_frame(self, mode):
        """Until a whole batch of runs ends before its cut. Returns the number of frames."""
        outcomes, step = collections.Counter(), self.ctx.options.one_in
        with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool:
            for first in itertools.count(1, 4 * AT_ONCE):
                frames = self.ctx.sample(range(first, first + 4 * AT_ONCE))
                batch = list(pool.map(lambda nth: self.run(mode, nth), frames))
                outcomes.update(batch)
                if batch[-AT_ONCE:] == ["uncut"] * min(AT_ONCE, len(batch)) or self.ctx.complaints:
                    break
        print(mode, dict(outcomes))
        self.ctx.expect(outcomes["recovered"] >= 20 // step, f"{mode}: too few runs were recovered: {outcomes}")
        return first


def plain_chains(ctx):
    member = Member(ctx.stage, "plain").start_node("--insecure")
    return Chains(ctx, member.words, member.node.address)


def encrypted_chains(ctx):
    here = Member(ctx.stage, "here").found()
    return Chains(ctx, here.words, Member(ctx.stage, "there").join(here).node.address)


def case_a_chain_is_whole_or_lost_at_every_frame(ctx):
    plain_chains(ctx).cut_at_every_frame("auto")


def case_a_chain_is_always_whole_at_every_frame(ctx):
    plain_chains(ctx).cut_at_every_frame("always")


def case_a_chain_is_never_wrong_in_a_thousand_cuts_with_keys(ctx):
    chains, chance = encrypted_chains(ctx), random.Random(ctx.stage.seed)
    frames = {mode: chains.cut_at_every_frame(mode) for mode in ("auto", "always")}
    cuts = [(mode, chance.randint(1, frames[mode])) for mode in frames for _ in range(500)]
    with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool:
        print(dict(collections.Counter(pool.map(lambda cut: chains.run(*cut), cuts))))
