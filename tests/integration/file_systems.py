"""The cache relies only on a file system's guarantees (docs/internals/file-systems.md), and follows changes."""
import contextlib
import ctypes
import mmap
import os
import pathlib
import shutil
import subprocess
import time

from delegations import Guest, let_age, users_file
from harness import isolation

CROSSING = """
import threading
def misses(rounds):
    log, meet, missed = os.open('log', os.O_WRONLY | os.O_CREAT | os.O_APPEND), threading.Barrier(2), 0
    def append():
        for _ in range(rounds): meet.wait(); os.write(log, b'.'); meet.wait()
    threading.Thread(target=append).start()
    for done in range(rounds):
        meet.wait(); reader = os.open('log', 0); meet.wait()
        missed += os.fstat(reader).st_size != done + 1 or len(os.read(reader, 9999)) != done + 1
        os.close(reader)
    return missed
"""


def shell(ctx, line):
    subprocess.run(["sh", "-ec", line], cwd=ctx.stage.work, env=ctx.stage.environment(), check=True,
                   stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def mounted(ctx, arguments, place="place"):
    if not isolation.enter_private_mounts():
        ctx.skip("only root can mount a file system")
    path = pathlib.Path(ctx.stage.work, place)
    path.mkdir(exist_ok=True)
    if subprocess.run(["mount", *arguments.split(), path], cwd=ctx.stage.work).returncode != 0:
        ctx.skip(f"this machine cannot mount {arguments}")
    try:
        yield path
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


def overlay(ctx, lower="lower", place="place"):
    shell(ctx, f"mkdir -p {lower} upper scratch; chown {ctx.user.uid} upper")
    return mounted(ctx, f"-t overlay -o lowerdir={lower},upperdir=upper,workdir=scratch overlay", place)


def make_programs(ctx):
    """They have one size, and program N prints N."""
    for number in 1, 2:
        shell(ctx, f"echo 'int puts(const char*); int main() {{ puts(\"{number}\"); }}' | cc -xc -o program{number} -")


def prints(ctx, line, wanted):
    got = ctx.run(ctx.stage.words("remote", ["sh", "-ec", line]))
    ctx.expect(got == (0, wanted.encode(), b""), f"{line} gives {got}, not {wanted!r}")


def disks(ctx):
    """One of each type that this machine can make and mount."""
    for name in "ext4", "xfs", "btrfs":
        is_known = name in pathlib.Path("/proc/filesystems").read_text()
        if is_known and shutil.which(f"mkfs.{name}", path="/usr/sbin:/sbin"):
            shell(ctx, f"truncate -s 300M {name}; mkfs.{name} -q {name} 2>&1")
            yield mounted(ctx, f"-o loop {name}")


def case_a_directory_that_changes_is_listed_once_on_each_file_system(ctx):
    shell(ctx, f"mkdir -p lower/many lower/few; chown -R {ctx.user.uid} lower")
    for mount in overlay(ctx), mounted(ctx, "-t tmpfs none"), *disks(ctx):
        with mount as place:
            for name, count in ("many", 1500), ("few", 20):
                shell(ctx, f"mkdir -p place/{name}; cd place/{name}; seq {count} | xargs touch; chown {ctx.user.uid} .")
            guest = Guest(ctx)
            guest.does(f"def each(name, act):\n os.chdir('{place}/' + name)\n"
                       " return len([act(entry.name) for entry in os.scandir() if entry.name.isdigit()])")
            guest.gives("each('many', os.unlink)", 1500)
            guest.gives("each('few', lambda name: open(name + '.out', 'a').close())", 20)
            guest.has_served("openat", 0)


def case_a_listing_ends_at_the_native_offset_on_each_disk(ctx):
    code = ("def end(path):\n fd = os.open(path, os.O_RDONLY)\n"
            " while ctypes.CDLL(None).getdents64(fd, ctypes.create_string_buffer(4096), 4096) > 0: pass\n"
            " offset = os.lseek(fd, 0, os.SEEK_CUR)\n os.close(fd)\n return offset")
    native = {"os": os, "ctypes": ctypes}
    exec(code, native)
    for mount in disks(ctx):
        with mount as place:
            shell(ctx, "mkdir place/few; touch place/few/1 place/few/2")
            guest = Guest(ctx)
            guest.does(f"import ctypes\n{code}")
            guest.gives(f"{{end('{place}/few') for _ in range(200)}}", {native["end"](place / "few")})
            guest.has_served("openat", 100)


def case_a_program_that_is_replaced_within_a_second_is_not_cached(ctx):
    make_programs(ctx)
    shell(ctx, f"mke2fs -q -t ext4 -I 128 -E root_owner={ctx.user.uid}:{ctx.user.gid} image 8M 2>&1")
    with mounted(ctx, "-o loop image"):
        prints(ctx, "for n in 1 2 1 2 1 2; do cp program$n place/program; sleep 0.03; place/program; done",
               "1\n2\n" * 3)


def case_images_with_the_same_stamps_are_told_apart(ctx):
    make_programs(ctx)
    for number in 1, 2:
        shell(ctx, f"mkdir {number}; cp program{number} {number}/program; yes {number} | head -30000 >{number}/data\n"
                   f"SOURCE_DATE_EPOCH=1 mksquashfs {number} image{number} -quiet -no-progress -processors 1")
    for number in 1, 2:
        with mounted(ctx, f"-o ro,loop image{number}"):  # The second gets the loop device that the first has freed.
            prints(ctx, "place/program; uniq place/data", f"{number}\n{number}\n")


def case_an_open_that_crosses_another_threads_write_sees_it(ctx):
    guest = Guest(ctx)
    guest.does(CROSSING)
    guest.gives("misses(600)", 0)
    guest.has_served("write", 300)


def sees_its_own_writes(ctx, names):
    guest = Guest(ctx)
    guest.does(f"files = {{name: os.open(name, os.O_WRONLY | os.O_APPEND) for name in {names}}}\n"
               "def grows(name):\n"
               " size = [os.stat(name).st_size for _ in range(20)][-1]\n"
               " os.write(files[name], b'more'); return os.stat(name).st_size - size")
    let_age(pathlib.Path(ctx.stage.work, names[-1]), 0.05)
    guest.gives("set(map(grows, files))", {4})
    guest.has_served("write", 5)


def case_a_job_sees_its_own_writes_to_old_files(ctx):
    paths = [users_file(ctx, str(number), b"old") for number in range(20)]
    for path in paths:
        os.utime(path, (time.time(), 1))
    let_age(paths[-1], 0.05)
    sees_its_own_writes(ctx, [path.name for path in paths])


def case_a_job_sees_its_own_writes_to_a_containers_installed_files(ctx):
    shell(ctx, f"mkdir lower; cd lower; seq 20 | xargs touch -m -d 2001-01-01; chown -R {ctx.user.uid} .")
    let_age(pathlib.Path(ctx.stage.work, "lower"), 0.05)
    with overlay(ctx, place="/usr/src"):
        sees_its_own_writes(ctx, [f"/usr/src/{number}" for number in range(1, 21)])


def case_a_containers_files_are_cached_until_they_are_copied_up(ctx):
    shell(ctx, "mkdir lower; echo old >lower/file")
    let_age(pathlib.Path(ctx.stage.work, "lower/file"), 0.05)
    with overlay(ctx, place="/usr/src") as place:
        guest = Guest(ctx)
        guest.does("def size(): return [os.stat('/usr/src/file').st_size for _ in range(200)][-1]")
        guest.gives("size()", 4)
        (place / "file").write_text("longer")
        guest.gives("size()", 6)
        guest.has_served("newfstatat", 150)


def map_and_close(path):
    """Python's own mappings keep a descriptor. Returns the first page, which stays mapped."""
    libc = ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p
    with open(path, "r+b") as file:
        address = libc.mmap(None, ctypes.c_size_t(4096), mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED,
                            file.fileno(), ctypes.c_long(0))
    return (ctypes.c_char * 4096).from_address(address)


def case_stores_to_a_file_on_overlayfs_are_seen(ctx):
    let_age(users_file(ctx, "file", b"0"), 0.05)
    shell(ctx, "mkdir upper; mv file upper")
    with overlay(ctx) as place:
        page, guest = map_and_close(place / "file"), Guest(ctx)
        for digit in b"123":
            page[0] = digit
            let_age(place / "file", 0.05)
            guest.gives("{open('place/file', 'rb').read()[0] for _ in range(30)}", {digit})
        guest.has_served("openat", 0)


def case_each_change_of_a_time_stamp_reaches_the_cache(ctx):
    ctx.run(["sh", "-ec", "mkdir directory; echo >file; echo >linked; ln linked link"])
    guest = Guest(ctx)
    changes = [("directory", "touch -m -d 2001-01-01 directory"), ("directory", "touch -a -d 2040-01-01 directory"),
               ("directory", "touch -a -d 2041-01-01 directory"), ("file", "touch -h -a -d 2040-01-01 file"),
               ("file", "touch -h -a -d 2041-01-01 file"), ("file", "touch -h -m -d 2001-01-01 file"),
               ("linked", "mv link moved")]
    guest.does("def times(name): s = os.stat(name); return s.st_atime_ns, s.st_mtime_ns, s.st_ctime_ns")
    for name, change in changes:
        let_age(path := pathlib.Path(ctx.stage.work, name), 0.05)
        guest.does(f"for _ in range(40): times('{name}')")
        shell(ctx, change)
        now = path.stat()
        guest.gives(f"times('{name}')", (now.st_atime_ns, now.st_mtime_ns, now.st_ctime_ns))
    guest.has_served("newfstatat", 200)


def case_dots_need_the_right_to_search_their_directory(ctx):
    ctx.run(["sh", "-ec", "mkdir open; mkdir -m 600 shut; echo >file"])
    guest = Guest(ctx)
    paths = ["shut", "shut/", "open/.", "open/../file", "shut/.", "shut/../file"]
    guest.gives(f"{{tuple(map(os.path.exists, {paths})) for _ in range(50)}}",
                {(True, True, True, True, ctx.user.uid == 0, ctx.user.uid == 0)})
    guest.has_served("newfstatat", 100)
