"""Tests of the lint, the structure test and the test driver, each on a checkout or build of its own."""
import contextlib
import pathlib
import pty
import runpy
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
TIDY = "clang-tidy-22" if shutil.which("clang-tidy-22") else "clang-tidy-19"
LINTERS = "clang-format-19", TIDY, "flake8", "mypy", "shellcheck"


class InDirectory(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="omxsup-tools-"))
        self.addCleanup(shutil.rmtree, self.directory)

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def call(self, *words, status=0, **how):
        result = subprocess.run(words, cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                **how)
        self.assertEqual(result.returncode, status, result.stdout)
        return result.stdout


class Lint(InDirectory):
    """The checkout has one exempt file, which no linter would accept. The other entries are marked as gone."""
    OLD = "tests/harness/user.py"

    def setUp(self):
        super().setUp()
        for name in ".clang-format", ".clang-tidy", ".flake8":
            shutil.copy(ROOT / name, self.directory)
        originals = [line.split("\t")[0] for line in (ROOT / "tests/lint/exempt.txt").read_text().splitlines()]
        self.listing = "".join(f"{name}\n" if name == self.OLD else f"{name}\t-\n" for name in originals)
        self.write("tests/lint/exempt.txt", self.listing)
        self.write(self.OLD, "import os,sys\n")
        self.call("git", "init")
        self.commit()

    def commit(self):
        self.call("git", "add", ".")
        self.call("git", "-c", "user.name=test", "-c", "user.email=test@example.invalid", "-c", "commit.gpgsign=false",
                  "commit", "-m", "Change")

    def lint(self, *options, status=0):
        return self.call(sys.executable, ROOT / "tests/lint/run", "--root", self.directory, *options, status=status)

    def test_each_linter_rejects_its_mistake_and_nothing_else(self):
        mistakes = {
            ("clang-format-19", "policy/spaces.h"): "int  twice(int value);\n",
            (TIDY, "protocol/same.cc"): "bool same(int value) { return value == value; }\n",
            (TIDY, "tests/guests/same.c"): "int same(int value) { return value == value; }\n",
            ("flake8", "tests/unused.py"): "import os\n",
            ("mypy", "examples/untyped.py"): "def twice(value):\n    return 2 * value\n",
            ("shellcheck", "examples/no suffix"): "#!/bin/sh\nrm $1\n",
        }
        for (_, name), text in mistakes.items():
            self.write(name, text)
        self.write("policy/good.cc", "int twice(int value) { return 2 * value; }\n")
        self.write("tests/untyped.py", "def twice(value):\n    return 2 * value\n")
        rejections = {line for line in self.lint(status=1).splitlines() if " rejects " in line}
        self.assertEqual(rejections, {f"{linter} rejects {name}:" for linter, name in mistakes})

    def test_the_analyzer_reads_each_source_of_a_folder(self):
        self.write("policy/first.cc", "int twice(int value) { return 2 * value; }\n")
        self.write("policy/second.cc", "int first_of(const int* values) { return values ? 0 : *values; }\n")
        self.assertRegex(self.lint(status=1), r"policy/second.cc:1:.*clang-analyzer-core.NullDereference")

    def test_a_mistake_in_a_header_is_found_after_the_header_has_passed(self):
        self.write("policy/same.h", "inline bool same(int one, int other) { return one == other; }\n")
        self.lint()
        self.write("policy/same.h", "inline bool same(int one) { return one == one; }\n")
        self.assertRegex(self.lint(status=1), r"policy/same.h:1:.*misc-redundant-expression")

    def test_the_exemption_follows_a_file_that_moves(self):
        self.lint()
        self.call("git", "mv", self.OLD, "tests/first.py")
        self.assertIn("--follow", self.lint(status=1))
        self.lint("--follow")
        self.commit()
        self.call("git", "mv", "tests/first.py", "tests/second.py")
        self.commit()
        self.assertIn("tests/first.py -> tests/second.py", self.lint("--follow"))
        self.write(self.OLD, "import os\n")
        self.assertIn(f"flake8 rejects {self.OLD}", self.lint(status=1))

    def test_the_list_cannot_grow(self):
        self.write("tests/new.py", "import os\n")
        self.write("tests/lint/exempt.txt", self.listing + "tests/new.py\n")
        self.assertIn("cannot be made exempt", self.lint(status=1))


class Tiers(InDirectory):
    def driver(self, tests, *words, status):
        setups = "".join(line for line in (ROOT / "tests/tiers/meson.build").read_text().splitlines(keepends=True)
                         if line.startswith("add_test_setup"))
        lines = [f"test('{name}', sh, args: ['-c', '{script}'], suite: {suites})" for name, script, suites in tests]
        self.write("meson.build", "project('sample')\nsh = find_program('sh')\n" + setups + "\n".join(lines))
        self.call("meson", "setup", "build")
        return self.call(sys.executable, ROOT / "tests/tiers/run", *words, status=status).splitlines()

    def test_totals_are_last_and_skipped_tests_are_named(self):
        lines = self.driver([("good", "true", ["a"]), ("bad", "echo the reason; false", ["a"]),
                             ("absent", "exit 77", ["alone"]), ("long", "false", ["soak", "alone"])],
                            "build", status=1)
        self.assertEqual(lines[-5:], ["  the reason", "failed: bad", "  the reason",
                                      "skipped: absent", "1 passed, 1 failed, 1 skipped"])

    def test_a_terminal_gets_one_line_with_the_time_left(self):
        self.driver([("good", "true", ["a"]), ("bad", "false", ["a"]), ("last", "true", ["alone"])], "build", status=1)
        screen, terminal = pty.openpty()
        with open(screen, "rb", 0) as shown:
            with open(terminal, "wb") as errors:
                subprocess.run([sys.executable, ROOT / "tests/tiers/run", "build"], cwd=self.directory,
                               stdout=subprocess.DEVNULL, stderr=errors, check=False)
            text = b""
            with contextlib.suppress(OSError):  # That is how a closed terminal ends.
                while more := shown.read(4096):
                    text += more
        self.assertRegex(text, rb"\rtests: 3 of 3 done, 1 failed, under a minute left")
        self.assertNotIn(b"\n", text)

    def test_a_name_that_matches_no_test_is_a_failure(self):
        self.driver([("good", "true", ["a"])], "build", "god", status=1)

    def test_the_soak_prints_the_seed_that_its_tests_get(self):
        lines = self.driver([("long", "echo seed $OMXSUP_TEST_SEED,; false", ["soak"])],
                            "--soak", "0.001", "build", status=1)
        self.assertIn("  " + " ".join(lines[0].split()[1:3]), lines)


class Structure(InDirectory):
    """Plants one violation of each rule in a copy of the checkout."""

    def setUp(self):
        super().setUp()
        for folder in "protocol", "loader", "policy", "remote", "supervisor", "docs", "tests", "examples":
            shutil.copytree(ROOT / folder, self.directory / folder)
        for path in filter(pathlib.Path.is_file, ROOT.glob("[!.]*")):
            shutil.copy(path, self.directory)

    def append(self, name, text):
        self.write(name, (self.directory / name).read_text() + text)

    def replace(self, name, old, new):
        self.write(name, (self.directory / name).read_text().replace(old, new, 1))

    def test_reports_each_planted_violation(self):
        self.append("protocol/base/result.cc", '#include "protocol/transport/link.h"\n')
        self.append("supervisor/cli/status/ps.cc", '#include "supervisor/job/loop/job.h"\n')
        self.replace("tests/structure/rules.toml", "upward_includes = [", 'upward_includes = [["a.cc", "b.h"],')
        self.write("remote/stray.cc", "")
        self.replace("loader/meson.build", "dump restore", "restore dump")
        self.append("supervisor/cli/status/ps.cc", "void FileServer::elsewhere() {}\n")
        self.write("remote/base/twice.h", "struct JobSetup {};\n")
        self.replace("supervisor/files/contents/file_server.h", "private:", "private:\nfriend class Job;")
        self.write("remote/base/long.h", "\n" * 501)
        self.replace("supervisor/job/loop/job.h", "requests_{}", "requests_{[this] { hear_link(); }}")
        self.replace("remote/worker/worker.h", "{setup_, std::bind_front(&CloneQueue::kernel_is_cloning, &clones_)}",
                     "{}")
        self.replace("remote/process/records/guest.h", "struct GuestThread {",
                     "struct GuestThread {\n    int one = 1 << 9;")
        self.append("supervisor/migration/to_home/stays.cc", "void go(DeputyProcess& p) { p.homecoming.reset(); }\n")
        self.replace("supervisor/process/state/process_state.h", "public:", "public:\n    bool is_away = false;")
        self.append("supervisor/forwarding/signals/woken.cc", '#include "supervisor/lifecycle/detach/detacher.h"\n')
        self.append("remote/migration/stays.cc", "void reset(Homing& h) { h.state = MigrationState(kind); }\n")
        self.replace("supervisor/process/state/deputy_call.h", "public:", "public:\n    bool is_open = false;")
        self.replace("remote/process/state/forwarded_call.h", "public:", "public:\n    GuestCall& edit();")
        self.append("remote/process/state/forwarded_call.cc", "#include <unistd.h>\n")
        self.append("docs/internals/design.md", "See supervisor/gone.cc and remote/gone/.\n")
        self.append("docs/guide/faq.md", "See [a page](gone.md) and [a section](install.md#gone).\n")
        self.write("docs/guide/unlisted.md", "# Unlisted\n")
        said = self.call(sys.executable, ROOT / "tests/structure/run", "--root", self.directory, status=1)
        expected = ["ProcessState lets others", "woken.cc: includes supervisor/lifecycle",
                    "result.cc: includes protocol/transport/link.h", "ps.cc: includes supervisor/job/loop/job.h",
                    "a.cc no longer includes b.h", "stray.cc: its folder is in no layer",
                    "stray.cc: is not compiled", "the unit dump must list loader/dump before loader/restore",
                    "ps.cc: defines a method of FileServer", "JobSetup is also defined", "FileServer has a friend",
                    "lines has risen", "largest_cycle.Job has risen", "largest_cycle.Worker has fallen",
                    "public_fields has risen", "replaces the record", "replaces the state of a migration",
                    "design.md: names supervisor/gone.cc", "design.md: names remote/gone/",
                    "DeputyCall lets others write", "ForwardedCall lets others write", "must do no I/O",
                    "gone.md, which does not exist", "install.md#gone, but that page has no such heading",
                    "unlisted.md: is not in the index"]
        for finding in expected:
            self.assertIn(finding, said)
        self.assertIn(f" {len(expected)} violations", said)

    def test_reads_links_as_github_does(self):
        self.write("small/a.svg", "")
        self.write("small/docs/b c.md", "\n".join([
            "# `--wide`, ^C & [more](../a.svg)", "## Twice", "## Twice ##", "## `_exit` and _Größe_", "",
            "Underlined", "---", '<a name="own"></a>', "````sh", "```", "# comment", "````"]))
        good = ["../a.svg", "/a.svg", "..", "#index", ".#index", "<b c.md>", 'b%20c.md "title"', "https://a.invalid/b"]
        good += [f"b%20c.md#{name}" for name in ("--wide-c--more", "twice", "twice-1", "_exit-and-größe", "underlined",
                                                 "own")]
        bad = ["b.md", "../..", "#twice", "b%20c.md#twice-2", "b%20c.md#comment"]
        self.write("small/docs/README.md", "\n".join([
            "# Index", *(f"[`text`]({target})" for target in good + bad),
            "`[a](span)` ``[a](`span`)`` <!-- [a](comment) -->", "~~~", "[a](fence)", "~~~",
            "[![a](image.svg)](outer.md) [two", "lines](wrapped.md)", "[label]: defined.md", '<img src="tag.svg">']))
        findings = list(runpy.run_path(ROOT / "tests/structure/links.py")["broken_links"](self.directory / "small"))
        self.assertEqual([finding.split()[3].rstrip(",") for finding in findings],
                         bad + ["image.svg", "outer.md", "wrapped.md", "defined.md", "tag.svg"])
        self.assertIn(f"docs/README.md:{len(good) + 2}: ", findings[0])


if __name__ == "__main__":
    if sys.argv[1:2] == ["Lint"] and not all(map(shutil.which, LINTERS)):
        print("./dev lint installs the linters that this test needs.")
        sys.exit(77)
    unittest.main()
