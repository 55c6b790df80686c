"""Files of home's on a node, and programs that are made of them: mapped, met for the first time, executed."""
import contextlib, json, os, random, struct, subprocess, sys, tempfile
from bed import OMXSUP, ROUNDS, WORK, args, median_of, report

LIBRARY_MIB = 30


def rounds_of_trips(bed, words, runs):
    """Round trips of one run among `runs`: what beginning and ending the job takes is in neither."""
    with tempfile.TemporaryDirectory() as d:
        def trips(n):
            bed.away([WORK, "elapsed", str(n), *words], stats=os.path.join(d, "stats"), cwd=d)
            return json.load(open(os.path.join(d, "stats")))["round_trips"]
        return (trips(runs + 2) - trips(2)) / runs


def calls_of_homes(bed, words):
    """Of one run, those that the table places at home: as many round trips as there would be if the node answered none of them
    itself. With --trace it doesn't."""
    with tempfile.TemporaryDirectory() as d:
        def lines(n):
            bed.home([OMXSUP, "run", "--on", bed.node, "--trace=trace", "--", WORK, "elapsed", str(n), *words], cwd=d)
            return len(open(os.path.join(d, "trace"), "rb").readlines())
        return lines(3) - lines(2)


@contextlib.contextmanager
def library(directory, piece=32 << 10):
    """A file with contents of its own, written so many bytes at a time. That says in what pages the kernel keeps it, and so how fast it
    is mapped natively: installers write small pieces."""
    with tempfile.NamedTemporaryFile(dir=directory, prefix="lib", suffix=".so", buffering=0, delete=False) as f:
        header = b"\x7fELF\x02\x01\x01" + bytes(9) + struct.pack("<HH", 3, 62)          # of a shared object for x86-64
        content = (header + random.randbytes((1 << 20) - len(header))) * LIBRARY_MIB
        for at in range(0, len(content), piece):
            f.write(content[at:at + piece])
    os.utime(f.name)
    yield f.name                                          # closed, since a node does not cache a file that has a writer
    os.unlink(f.name)


def touched(run, path):
    got = json.loads(run([WORK, "maptouch", path]))
    return got["ms"], got["sum"]


def mapped_again(bed, path):
    def once():
        (native, sum_here), (away, sum_there) = touched(bed.home, path), touched(bed.away, path)
        assert sum_here == sum_there
        return away / native, away * 1e3, native * 1e3
    for _ in range(2): once()
    return median_of(15 * ROUNDS, once)                   # of a tenth of a millisecond each


def use_free_memory(bed):
    """A virtual machine may have handed its free memory back to its host. To get it again takes several times as long as a stream, which
    needs none, takes to fill it."""
    line = f"import mmap; m = mmap.mmap(-1, {8 * LIBRARY_MIB} << 20, mmap.MAP_PRIVATE); m.madvise(mmap.MADV_HUGEPAGE); m[::4096] = bytes(len(m) >> 12)"
    subprocess.run(bed.hosts.command(2, bed.node_cpu, [sys.executable, "-c", line]), check=True)


def mapping(bed, where):
    with tempfile.TemporaryDirectory(dir="/var/tmp") as d:
        with library(d) as path:
            ratio, away, native = mapped_again(bed, path)
            report(f"mapping and touching a cached {LIBRARY_MIB} MiB library{where}", ratio, "<= 1.1", away_us=away, native_us=native)
        with library(d, LIBRARY_MIB << 20) as path:
            ratio, away, native = mapped_again(bed, path)
            report(f"… one that home has just written in one piece, in huge pages{where}", ratio, "<= 1.1", away_us=away, native_us=native)
        def first(prepare):
            with library(d, LIBRARY_MIB << 20) as fresh:
                native, _ = touched(bed.home, fresh)
                stream = bed.pingpong("--stream")["stream_mb_s"]
                prepare(bed)
                away, _ = touched(bed.away, fresh)
                transfer = LIBRARY_MIB * (1 << 20) / stream / 1e3
                return (away - native) / transfer, away, native, transfer, stream
        for name, prepare in (("first use of it on a node, without the touching, in transfers", use_free_memory),
                              ("… into memory that may have lain idle", lambda _: None)):
            ratio, away, native, transfer, stream = median_of(3 * ROUNDS, lambda: first(prepare))
            report(name + where, ratio, "<= 1.1", away_ms=away, native_ms=native, transfer_ms=transfer, stream_mb_s=stream)


def programs(bed, where):
    with tempfile.TemporaryDirectory() as d:
        source = os.path.join(d, "small.c")
        with open(source, "w") as f:
            f.write("#include <stdio.h>\nint main(void) { return printf(\"small\\n\") < 0; }\n")
        commands = {"python3 -c pass": ["/usr/bin/python3", "-c", "pass"],
                    "gcc -c of a small file": ["/usr/bin/gcc", "-c", source, "-o", os.path.join(d, "small.o")]}
        for name, words in commands.items():
            trips, calls = rounds_of_trips(bed, words, 4), calls_of_homes(bed, words)
            def once(how):
                timed = [WORK, how, "5" if args.quick else "12", *words]
                before = bed.round_trip()["p50_us"]
                native, away = (json.loads(run(timed))["p50_us"] / 1e3 for run in (bed.home, bed.away))
                trip = (before + bed.round_trip()["p50_us"]) / 2
                return away / (native + calls * trip / 1e3), away, native, trip
            for how, what in (("inarow", f"{name}, against native and a round trip for each call of home's"),
                              ("elapsed", "… each time after all have rested for 0.3 s")):
                ratio, away, native, trip = median_of(2 * ROUNDS - 1, lambda: once(how))
                report(what + where, ratio, "<= 1.15", away_ms=away, native_ms=native, calls=calls, pingpong_us=trip)
            report(f"… against native and only the round trips that are left{where}", away / (native + trips * trip / 1e3), "", trips=trips)
