"""The list of files that are older than the lint rules and exempt from them.

Each line of exempt.txt has a file's original path. If the file has moved, a tab and its present path follow; if it was
deleted or is no longer exempt, a tab and "-". The original paths are sealed by a digest, so the list cannot grow.
"""
import functools
import hashlib
import subprocess

GONE = "-"
ORIGINALS_SHA256 = "457d5a815cf9867ceba46527246e6d9ec3c8cfc71afcb3d34acb8923a0b6c538"


class ExemptList:
    def __init__(self, root):
        self.root = root
        self.path = root / "tests/lint/exempt.txt"
        rows = [line.split("\t") for line in self.path.read_text().splitlines()]
        self.rows = [(row[0], row[-1]) for row in rows]

    def files(self):
        return {present for _, present in self.rows} - {GONE}

    def missing(self):
        return sorted(name for name in self.files() if not (self.root / name).is_file())

    def problems(self):
        found = [f"{name} is listed but does not exist. After `git mv` or `git rm`, run `./dev lint --follow`."
                 for name in self.missing()]
        originals = "".join(original + "\n" for original, _ in self.rows)
        if hashlib.sha256(originals.encode()).hexdigest() != ORIGINALS_SHA256:
            found.append("The first column has changed. Restore it: a new file cannot be made exempt.")
        return [f"tests/lint/exempt.txt: {problem}" for problem in found]

    def follow(self):
        """Records where git says that the missing files have gone."""
        moves = {name: self._renames_since(self._last_commit_with(name)).get(name, GONE) for name in self.missing()}
        self.rows = [(original, moves.get(present, present)) for original, present in self.rows]
        self.path.write_text("".join(f"{old}\n" if old == new else f"{old}\t{new}\n" for old, new in self.rows))
        return moves

    def _git(self, *words):
        return subprocess.run(["git", *words], cwd=self.root, check=True, stdout=subprocess.PIPE, text=True).stdout

    def _last_commit_with(self, name):
        if self._git("ls-tree", "HEAD", "--", name):
            return "HEAD"
        removal = self._git("log", "-1", "--format=%H", "--", name).strip()
        return removal + "^" if removal else "HEAD"

    @functools.cache
    def _renames_since(self, commit):
        fields = self._git("diff", "-z", "-M", "-l0", "--diff-filter=R", "--name-status", commit).split("\0")
        return dict(zip(fields[1::3], fields[2::3]))
