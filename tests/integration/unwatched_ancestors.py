"""Names below a directory that inotify cannot watch are cached, and follow every change.

See docs/internals/file-cache.md.
"""
import errno
import os
import pathlib
import struct

from context import Context
from delegations import Guest, let_age
from file_systems import mounted, shell
from harness import isolation

LOOKS = 100


class Reader(Guest):
    """A guest that keeps asking for the size of one file."""

    def __init__(self, ctx: Context, path: str) -> None:
        super().__init__(ctx)
        self.path, self.cached_rounds = pathlib.Path(ctx.stage.work, path), 0
        self.does("def size(path):\n try: return os.stat(path).st_size\n except OSError as error: return -error.errno")

    def sees(self, wanted: int, after: str = ":") -> None:
        """`wanted` is a size or a negative errno."""
        shell(self.ctx, after + "; touch now")
        self.gives(f"size('{self.path}')", wanted)
        let_age(pathlib.Path(self.ctx.stage.work, "now"), 0.03)
        self.gives(f"{{(size('{self.path}'), os.access('{self.path}', 0)) for _ in range({LOOKS})}}",
                   {(wanted, wanted >= 0)})
        self.cached_rounds += wanted >= 0

    def has_used_the_cache(self) -> None:
        self.has_served("access", self.cached_rounds * LOOKS - LOOKS // 2)


def make_trees(ctx: Context, top: str) -> None:
    """The file in tree N has N bytes."""
    if not isolation.enter_private_mounts():
        ctx.skip("only root can mount, and make another user's directories")
    shell(ctx, f"for n in 1 2 3; do mkdir -p {top}/$n; truncate -s $n {top}/$n/file\n"
               f"chown -R {ctx.user.uid} {top}/$n; done")


def unless_root(ctx: Context, size: int) -> int:
    return size if ctx.user.uid == 0 else -errno.EACCES


def acl_that_excludes(uid: int) -> bytes:
    """The entries are for the owner, that user, the group, the mask and the others."""
    entries = (0x01, 7, -1), (0x02, 0, uid), (0x04, 1, -1), (0x10, 1, -1), (0x20, 1, -1)
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def case_names_below_unreadable_directories_are_cached_and_exact(ctx: Context) -> None:
    make_trees(ctx, "outer/inner")
    reader = Reader(ctx, "outer/inner/1/file")
    reader.sees(1, "chmod 711 outer outer/inner")
    reader.sees(unless_root(ctx, 1), "chmod 700 outer/inner")
    reader.sees(1, "chmod 711 outer/inner")
    os.setxattr(reader.path.parents[1], "system.posix_acl_access", acl_that_excludes(ctx.user.uid))
    reader.sees(unless_root(ctx, 1))
    os.removexattr(reader.path.parents[1], "system.posix_acl_access")
    reader.sees(1)
    reader.sees(-errno.ENOENT, "mv outer/inner outer/moved")
    reader.sees(1, "ln -s moved outer/inner")
    reader.sees(2, "mkdir outer/next; mv outer/moved/2 outer/next/1; rm outer/inner; ln -s next outer/inner")
    reader.sees(3, "mount --bind outer/moved/3 outer/next/1")
    reader.sees(2, "umount outer/next/1")
    reader.sees(-errno.ENOTDIR, "rm -r outer/next; touch outer/next")
    reader.has_used_the_cache()


def case_removing_a_busy_directory_from_an_unreadable_one_is_seen(ctx: Context) -> None:
    """The kernel raises IN_DELETE_SELF only when the last user has left."""
    make_trees(ctx, "outer")
    shell(ctx, "chmod 711 outer; mkdir outer/empty")
    guest, path = Guest(ctx), f"{ctx.stage.work}/outer/empty"
    guest.does(f"os.chdir('{path}')")
    guest.gives(f"{{(os.getcwd(), os.access('{path}/file', 0)) for _ in range({LOOKS})}}", {(path, False)})
    shell(ctx, "mv -T outer/1 outer/empty")
    guest.gives(f"os.access('{path}/file', 0), os.access('file', 0)", (True, False))
    guest.gives("os.getcwd()", "ENOENT")
    guest.has_served("access", LOOKS // 2)


def case_a_mount_below_an_unwatched_file_system_is_cached_and_exact(ctx: Context) -> None:
    make_trees(ctx, "trees")
    with mounted(ctx, "-t ramfs -o mode=755 none"):
        shell(ctx, "for n in 1 2; do mkdir -p \"place/$n/a b\"; mount --bind trees/$n \"place/$n/a b\"; done")
        reader = Reader(ctx, "place/1/a b/file")
        reader.sees(1)
        reader.sees(unless_root(ctx, 1), "chmod 700 place")
        reader.sees(1, "chmod 755 place")
        reader.sees(2, "mv place/1 place/old; mv place/2 place/1")
        reader.sees(5, "truncate -s 5 trees/2/file")
        reader.sees(-errno.ENOENT, "umount 'place/1/a b'")
        reader.sees(3, "mount --bind trees/3 'place/1/a b'")
        reader.has_used_the_cache()
