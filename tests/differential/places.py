"""The file systems on which jobs run, and the files with which each job begins."""
import contextlib
import functools
import os
import pathlib
import random
import shutil
import subprocess

from harness.processes import Child

from .waiting import await_true

DIRECTORIES = ("a", "b", "a/c")
SIZES = (1, 100, 5000, 40000, 300000)
PROGRAMS = 3
# A node caches whole files of up to 1 MiB, and reads ahead in larger ones.
BIG_BYTES = 2500000
OLD_MTIME = 1000000000
# These directories have files of equal names and sizes. Where a place can, it gives them equal inode numbers too.
TWINS, TWIN_SIZES = ("p", "q"), (8192, 65536, 307200)


@functools.cache
def content(name, size=None):
    chance = random.Random(name)
    return chance.randbytes(size or chance.choice(SIZES))


def fill_twin(directory):
    """Files that exist already keep their inodes."""
    directory.mkdir(exist_ok=True)
    for number, size in enumerate(TWIN_SIZES):
        (directory / str(number)).write_bytes(content(f"{directory.name}/{number}", size))


def make_tree(top, user, age, has_links):
    """`age` is old, new or mixed. Jobs store through mappings only in m/, where files are never old or shortened."""
    for name in *DIRECTORIES, "bin", "m", "u", "image":
        (top / name).mkdir()
    (top / "shut").mkdir(0o600)
    for name in TWINS:
        fill_twin(top / name)
    files = {f"{directory}/{number}": None for directory in DIRECTORIES for number in range(6)}
    files |= {"big": BIG_BYTES, "u/input": 2000, "u/locked": 100, "m/0": 4096, "m/1": 5000}
    for index, (name, size) in enumerate(files.items()):
        (top / name).write_bytes(content(name, size))
        if not name.startswith("m/") and (age == "old" or (age == "mixed" and index % 2)):
            os.utime(top / name, (OLD_MTIME, OLD_MTIME))
            (top / name).read_bytes()  # Under relatime, only the first read after a change sets the access time.
    (top / "a/6").symlink_to("../b/1")
    if has_links:
        os.link(top / "a/5", top / "b/6")
    for path in top, *top.rglob("*"):
        os.lchown(path, user.uid, user.gid)


def call(*words, **how):
    subprocess.run(list(map(str, words)), check=True, capture_output=True, stdin=subprocess.DEVNULL, **how)


class Place:
    """A plain directory, which stands in for a file system that this machine cannot provide."""
    has_links, has_twins = True, False

    def __init__(self, directory, tools):
        self.directory, self.tools, self.work = directory, tools, directory / "work"
        self.undo = contextlib.ExitStack()
        self.helpers = []

    def open(self, user, age):
        self.work.mkdir(parents=True)
        self.undo.callback(shutil.rmtree, self.directory)
        self.make(lambda top: make_tree(top, user, age, self.has_links))
        if self.has_twins and len({(self.work / name / "0").stat().st_ino for name in TWINS}) > 1:
            raise OSError("its twin files have different inode numbers")

    def make(self, fill):
        fill(self.work)

    def between_jobs(self):
        """Called when no process of the job is left, before the next one starts."""

    def mount(self, *words):
        call("mount", *words)
        self.undo.callback(call, "umount", "--lazy", words[-1])

    def make_disk(self, mebibytes):
        image = self.directory / "disk"
        with open(image, "wb") as file:
            file.truncate(mebibytes << 20)
        return image

    def close(self):
        self.undo.close()


class Ext4(Place):
    """It lies below a directory that only root can watch."""
    inode_bytes = 256

    def make(self, fill):
        self.directory.chmod(0o711)
        image = self.make_disk(128)
        call("mkfs.ext4", "-q", "-b4096", f"-I{self.inode_bytes}", "-O^has_journal", "-N8000", image)
        self.mount("-o", "loop,nobarrier,noinit_itable", image, self.work)
        fill(self.work)


class WholeSeconds(Ext4):
    """Small inodes have no room for fractions of a second."""
    inode_bytes = 128


class Btrfs(Place):
    """One twin directory is a subvolume, and the other is its snapshot."""
    has_twins = True

    def make(self, fill):
        image = self.make_disk(512)
        call("mkfs.btrfs", "--quiet", "--nodiscard", "--metadata=single", image)
        self.mount("-o", "loop,nobarrier", image, self.work)
        original, snapshot = (self.work / name for name in TWINS)
        call("btrfs", "subvolume", "create", original)
        fill_twin(original)
        call("btrfs", "subvolume", "snapshot", original, snapshot)
        fill(self.work)


class Tmpfs(Place):
    """It lies below a file system whose names are not cached."""

    def make(self, fill):
        self.mount("-t", "ramfs", "-o", "mode=755", "above", self.work)
        (self.work / "control").symlink_to("../control")  # Actors find it beside their directory.
        self.work /= "below"
        self.work.mkdir()
        self.mount("-t", "tmpfs", "-o", "mode=755", "files", self.work)
        fill(self.work)


class Overlay(Place):
    def make(self, fill):
        lower = self.directory / "lower"
        lower.mkdir()
        fill(lower)
        self.mount_overlay([lower])

    def mount_overlay(self, layers, *options):
        upper, scratch = self.directory / "upper", self.directory / "scratch"
        for path in upper, scratch:
            path.mkdir()
        os.chown(upper, layers[0].stat().st_uid, layers[0].stat().st_gid)
        directories = f"lowerdir={':'.join(map(str, layers))},upperdir={upper},workdir={scratch}"
        self.mount("-t", "overlay", "-o", ",".join([directories, *options]), "files", self.work)


class Layers(Overlay):
    """Each twin directory is in a lower layer with a file system of its own."""
    has_twins = True

    def make(self, fill):
        layers = [self.directory / f"layer-{name}" for name in TWINS]
        for layer, name in zip(layers, TWINS):
            layer.mkdir()
            self.mount("-t", "tmpfs", "-o", "mode=755", "layer", layer)
            fill_twin(layer / name)
        fill(layers[0])
        for path in layers[1].rglob("*"):
            os.chown(path, layers[0].stat().st_uid, layers[0].stat().st_gid)
        shutil.rmtree(layers[0] / TWINS[1])
        self.mount_overlay(layers, "xino=off")


class Images(Place):
    """Each job finds the next of some read-only images in image/. They differ only in the content of their files."""

    def make(self, fill):
        fill(self.work)
        self.version = 0
        self.mount("-o", "loop,ro", self.image(), self.work / "image")

    def image(self):
        image = self.tools / f"image{self.version}"
        if not image.exists():
            source = self.directory / "source"
            source.mkdir()
            shutil.copy(self.tools / f"program{self.version}", source / "program")
            for number, size in enumerate(SIZES):
                (source / str(number)).write_bytes(content(f"{self.version}/{number}", size))
            call("mksquashfs", source, image, "-quiet", "-no-progress", "-processors", 1, "-noD", "-noF",
                 env=os.environ | {"SOURCE_DATE_EPOCH": "1"})
            shutil.rmtree(source)
        return image

    def between_jobs(self):
        self.version = (self.version + 1) % PROGRAMS
        call("umount", "--lazy", self.work / "image")
        call("mount", "-o", "loop,ro", self.image(), self.work / "image")


class Fuse(Place):
    """The kernel caches no attributes here, because that would make native results depend on time.

    Each hard link would be an inode with a page cache of its own, so there are none.
    """
    has_links = False

    def make(self, fill):
        source = self.directory / "source"
        source.mkdir()
        fill(source)
        options = "attr_timeout=0,entry_timeout=0,negative_timeout=0,hard_remove"
        self.server = Child(["bindfs", "-f", "-o", options, source, self.work], stdin=subprocess.DEVNULL,
                            stderr=subprocess.DEVNULL)
        self.helpers.append(self.server.pid)
        self.undo.callback(self.server.wait)
        self.undo.callback(self.server.kill)
        await_true(lambda: self.server.poll() is not None or os.path.ismount(self.work), "bindfs to mount")
        if self.server.poll() is not None:
            raise OSError(f"bindfs has ended with status {self.server.returncode}")
        self.undo.callback(call, "umount", "--lazy", self.work)


PLACES = {"ext4": Ext4, "whole-seconds": WholeSeconds, "overlayfs": Overlay, "tmpfs": Tmpfs, "images": Images,
          "fuse": Fuse, "btrfs": Btrfs, "layers": Layers}


def obstacle_to(name, directory, tools, user):
    """Why this machine cannot provide that place, or None."""
    with contextlib.closing(PLACES[name](pathlib.Path(directory, "trial"), tools)) as place:
        try:
            place.open(user, "new")
        except subprocess.CalledProcessError as error:
            return f"{error.cmd[0]} says: {error.stderr.decode().strip().splitlines()[:1]}"
        except OSError as error:
            return str(error)
    return None
