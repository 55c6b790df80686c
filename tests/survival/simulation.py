"""A simulation that keeps rewriting 300 MB. Its argument is quiet, bar, lines or snapshots."""
import sys
import zlib

import numpy

STEPS, STEPS_PER_REPORT = 60, 10

output = sys.argv[1]
state = numpy.arange(300_000_000 // 8, dtype=numpy.uint64)
steps = range(1, STEPS + 1)
if output == "bar":
    import tqdm
    steps = tqdm.tqdm(steps)
for step in steps:
    # No step can be left out or made twice without changing the result.
    state *= numpy.uint64(6364136223846793005)
    state += numpy.uint64(step)
    if step % STEPS_PER_REPORT == 0 and output == "lines":
        print(f"result of step {step}: {state[-1]}", flush=True)
    if step % STEPS_PER_REPORT == 0 and output == "snapshots":
        numpy.save(f"out-{step}.npy", state[::100].copy())
print(f"result: {zlib.crc32(state)}")
