"""Random paths and operations. They use the slots 0 to 2, and leave the others to unordered phases."""
import os

from .places import DIRECTORIES, PLACES, SIZES

ODD_PATHS = ("shut/.", "shut/../big", "a/c/../1", "a/./2", "a/c/.", "b//3", "a/1/", "a/6/../1")


class Operations:
    def __init__(self, chance, place):
        self.chance, self.pick, self.place = chance, chance.choice, place

    def slot(self):
        return self.chance.randrange(3)

    def letter(self):
        return self.pick("abcdefgh")

    def file(self):
        return f"{self.pick(DIRECTORIES)}/{self.chance.randrange(8)}"

    def path(self):
        return self.pick(DIRECTORIES) if self.chance.random() < 0.1 else self.file()

    def path_to_read(self):
        if self.place == "images" and self.chance.random() < 0.4:
            return f"image/{self.chance.randrange(len(SIZES))}"
        return self.pick(ODD_PATHS) if self.chance.random() < 0.1 else self.path()

    def look(self, path):
        """A query that needs no slot."""
        return self.pick([f"stat {path}", f"stat {path}", f"cat {path}", f"cat {path}", f"lstat {path}", f"map {path}",
                          f"access {path} {self.pick([os.F_OK, os.R_OK, os.X_OK])}", f"readlink {path}",
                          f"list {os.path.dirname(path) or path}"])

    def query(self):
        pick, slot, size, path = self.pick, self.slot(), self.pick(SIZES), self.path_to_read()
        return pick([
            self.look(path), self.look(path), f"{pick([3, 12])}*{self.look(path)}",
            f"open {slot} {path} {pick(['r', 'r', 'r', 'rn', 'rd'])}",
            pick([f"close {slot}", f"flags {slot}", f"fstat {slot}", f"statat {slot} 1", f"seek {slot} 0",
                  f"setflags {slot} {pick('rn')}", f"{pick(['dup', 'dup2'])} {slot} {self.slot()}"]),
            pick([f"read {slot} {size}", f"read {slot} 10", f"pread {slot} {size} 50",
                  f"scan {slot} {pick([100, 32768])}"]),
            pick([f"walk {pick(DIRECTORIES)}", f"thread read {slot} 10", f"thread cat {path}", f"child read {slot} 10",
                  f"program read {slot} 10", f"getxattr {path}", f"locks {path}", *[f"stat {path}"] * 7])])

    def change_of(self, path):
        """A change that needs no slot and takes no right away."""
        pick, letter = self.pick, self.letter()
        return pick([f"write {path} {letter} {pick(SIZES)} {pick(['wc', 'wct', 'wca'])}",
                     f"write {path} {letter} 10 wc", f"truncate {path} {pick(SIZES)}", f"toggle {path}",
                     f"rename {self.file()} {path}", f"rename {path} {self.file()}",
                     *[f"link {path} {self.file()}"] * PLACES[self.place].has_links])

    def change(self):
        pick, slot, path = self.pick, self.slot(), self.path()
        return pick([
            *[self.change_of(path)] * 5, f"unlink {path}", f"symlink {pick(['1', '../b/2'])} {path}",
            f"{pick(['mkdir', 'mkdir', 'rmdir'])} {pick(DIRECTORIES)}", f"setxattr {path} {self.letter()}",
            f"chmod {path} {pick(['0755', '0755', '0311', '0644'])}", f"open {slot} {path} {pick(['b', 'b', 'ba'])}",
            f"put {slot} {self.letter()} 10", f"ftruncate {slot} {pick(SIZES)}",
            f"lock {slot} {pick(['posix', 'ofd', 'flock'])} {pick(['read', 'write', 'none'])}",
            f"{pick(['child', 'program'])} {self.change_of(path)}"])

    def line(self):
        """Most operations only read, so that the caches fill between changes."""
        return [self.change() if self.chance.random() < 0.08 else self.query()
                for _ in range(self.chance.randint(1, 12))]
