"""Single calls that transfer more than some buffer or frame holds, FIFOs whose reader restarts, and busy pipes."""
from .jobs import CHILDREN, FIRST, NODES, OUTSIDER, do, step

# A write returns at once up to 1 MiB, 4 MiB may be in flight, and a frame has at most 64 MiB.
LESSER_LIMITS, FRAME_BYTES = (1 << 20, 4 << 20), 64 << 20
PARTNER = CHILDREN[0]


def event_meanwhile(chance):
    return chance.choice(["", "", f"move {chance.choice([*NODES, 'home'])} {FIRST}", f"cut {chance.choice(NODES)}"])


def through_a_channel(disturbances, kind, size):
    chance = disturbances.chance
    write = chance.choice(["write", "send" if kind == "socket" else "write", "writev"])
    read = chance.choice(["pieces", "recv" if kind == "socket" else "pieces"])
    # A guest rightly stays on its node while it is in a half-done call other than write, writev or send.
    reader = chance.choice([PARTNER, PARTNER, f"{FIRST}.1" if read == "pieces" else PARTNER])
    return [do(FIRST, f"channel {kind} 3 4"), disturbances.departure(), step(f"fork {PARTNER}"),
            disturbances.placement(PARTNER),
            step(f"together {event_meanwhile(chance)}".strip(), (FIRST, [f"flood 4 {write} {size}"]),
                 (reader, [f"drain 3 {read} {size}"])),
            step(f"exit {PARTNER}"), do(FIRST, "close 3", "close 4")]


def through_a_file(disturbances, size):
    chance = disturbances.chance
    write = chance.choice(["write", "writev"])
    return [disturbances.departure(),
            do(FIRST, f"open 3 u/long {chance.choice(['bct', 'bca'])}", f"flood 3 {write} {size}", "tell 3"),
            disturbances.departure(), do(FIRST, "seek 3 0", f"drain 3 read {size}", "close 3", "unlink u/long")]


def long_transfers(disturbances):
    """Only one of them exceeds a frame, because that takes a while."""
    chance, steps = disturbances.chance, []
    for kind, limit in zip(chance.sample(["pipe", "socket", "file"], 3), [*LESSER_LIMITS, FRAME_BYTES]):
        size = limit + chance.choice([1, 70000, 1500000])
        steps += through_a_file(disturbances, size) if kind == "file" else through_a_channel(disturbances, kind, size)
    return steps


def restarting_readers(disturbances):
    chance = disturbances.chance
    steps = [step(f"fork {PARTNER}")]
    for reader in chance.sample([OUTSIDER, PARTNER], 2):
        steps += [disturbances.departure(), *[disturbances.placement(PARTNER)] * (reader == PARTNER),
                  step(f"together {event_meanwhile(chance)}".strip(), (FIRST, ["send-records u/fifo 400"]),
                       (reader, [f"collect-records u/fifo {chance.choice([20, 50])}"]))]
    return steps


def busy_pipes(disturbances):
    """Home limits its searches for a pipe's holders. A new job may still search, and a long relay asks many times."""
    relay = step("relay pipev 600", (FIRST, ["toggle u/turn"]), (PARTNER, ["stat u/turn"]))
    return [disturbances.departure(), step(f"fork {PARTNER}"), relay, *disturbances.any(), relay]
