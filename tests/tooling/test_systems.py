"""Tests of how ./dev chooses between this system and a private Debian root, and of those roots. None uses a network."""
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import unittest

from test_tools import ROOT, InDirectory

NOBODY = 65534


class InCheckout(InDirectory):
    """The directory has a copy of ./dev and its parts, and bin/ for mock programs."""

    def setUp(self) -> None:
        super().setUp()
        shutil.copy(ROOT / "dev", self.directory)
        shutil.copytree(ROOT / "tests/tooling", self.directory / "tests/tooling")
        (self.directory / "bin").mkdir()

    def mock(self, name: str, script: str) -> None:
        (self.directory / name).unlink(missing_ok=True)
        self.write(name, f"#!/bin/bash\n{script}\n")
        (self.directory / name).chmod(0o755)


class Choice(InCheckout):
    def setUp(self) -> None:
        super().setUp()
        for name in ("dirname sort sed ln rm readlink cat env ls grep awk nproc "
                     "c++ as ld python3 pkg-config scdoc unshare").split():
            (self.directory / "bin" / name).symlink_to(shutil.which(name) or name)
        for name in "unit", "fuzz", "bench", "guests", "integration":
            (self.directory / "tests" / name).symlink_to(ROOT / "tests" / name)
        self.mock("bin/meson",
                  'if [ "$1" = --version ]; then echo 1.10.0; else /bin/mkdir -p build; echo meson "$@"; fi')
        self.mock("bin/ninja", "echo built here")
        self.mock("bin/newuidmap", "")
        self.mock("bin/old", "echo 15")
        self.mock("tests/tooling/debian-root", 'if [ "$1" = path ]; then echo /; else echo "root: $1 $2 ${*:4}"; fi')

    def dev(self, *words: str, status: int = 0, **variables: str) -> str:
        return self.call("./dev", *words, status=status, env={"PATH": str(self.directory / "bin"), **variables})

    def test_a_suitable_system_builds_by_itself_and_warnings_are_errors_only_on_request(self) -> None:
        said = self.dev("build")
        self.assertIn("built here", said)
        self.assertNotRegex(said, "root:|werror")
        self.assertIn("-Dwerror=true", self.dev("build", OMXSUP_WERROR="true"))

    def test_an_old_compiler_leads_to_the_root_until_it_is_replaced(self) -> None:
        said = self.dev("test", "unit tests", CXX="old").splitlines()
        self.assertIn("has g++ 15, and omxsup needs 16", said[0])
        self.assertEqual(said[-1], "root: run bookworm test unit tests")
        self.assertEqual(os.readlink(self.directory / "build"), "build-bookworm")
        self.assertIn("built here", self.dev("build"))
        self.assertFalse((self.directory / "build").is_symlink())

    def test_what_apt_offers_is_judged_before_it_is_installed(self) -> None:
        (self.directory / "bin/c++").unlink()
        self.mock("bin/sudo", '"$@"')
        self.mock("bin/dpkg-query", "printf 'installed %s\\n' util-linux uidmap")
        self.mock("bin/apt-get", 'echo "$@" >>apt.log')
        self.mock("bin/apt-cache", "[ ! -e apt.log ] || printf 'g++:\\n Installed: (none)\\n Candidate: 4:11.2.0-1\\n'")
        self.assertRegex(self.dev("build"), r"(?s)has g\+\+ 11.2.0,.*root: run bookworm build")
        self.assertEqual((self.directory / "apt.log").read_text(), "-q update\n")

    def test_a_library_that_is_not_static_leads_to_the_root(self) -> None:
        self.write("ncursesw.pc", "Name: n\nDescription: n\nVersion: 3.8\nLibs.private: -lonly_shared\n")
        said = self.dev("build", PKG_CONFIG_PATH=str(self.directory))
        self.assertRegex(said, "(?s)only_shared.*cannot be linked statically.*root: run bookworm build")

    def test_without_apt_it_lists_only_what_is_missing(self) -> None:
        for name in "meson", "ninja":
            (self.directory / "bin" / name).unlink()
        self.assertEqual([line.split() for line in self.dev("build").splitlines() if line.startswith(" ")],
                         [["program", "meson", "meson"], ["program", "ninja", "ninja-build"]])

    def test_run_names_headers_and_libraries_and_fails_as_omxsup_does(self) -> None:
        (self.directory / "bin/c++").unlink()
        self.mock("tests/tooling/debian-root", "false")
        said = self.dev("run", "--", "true", status=125)
        self.assertRegex(said, r"library +libseccomp.a +libseccomp-dev")
        self.assertRegex(said, r"header +fmt/core.h +libfmt-dev")
        self.assertNotIn("command not found", said)

    def test_run_uses_the_roots_program_on_this_system(self) -> None:
        self.mock("build-bookworm/supervisor/omxsup", 'echo omxsup "$@"; exit 3')
        self.assertEqual(self.dev("run", "--", "true", status=3, CXX="old").splitlines()[-2:],
                         ["root: run bookworm build supervisor/omxsup", "omxsup run --local-node -- true"])

    def test_the_soak_goes_on_after_a_failure_on_debian_13_and_then_fails(self) -> None:
        self.mock("tests/tooling/debian-root",
                  'case $1 in path) echo / ;; run) echo "root: $2 ${*:4}"; [ "$2" != trixie ] ;; esac')
        said = self.dev("soak", "1", status=1, CXX="old")
        self.assertEqual(re.findall("^root: (.*)", said, re.M),
                         ["trixie test", "trixie test --setup soak generated jobs with fresh seeds", "bookworm soak 1"])

    def test_a_mistyped_command_makes_no_root(self) -> None:
        for words in [], ["test"], ["trixie", "tset"], ["trixie", "exec"], ["trixie", "remove", "--help"]:
            self.assertTrue(self.dev("--in", *words, status=2).startswith("usage:"))
        self.assertRegex(self.dev("--in", "trixie", "soak", "abc", status=2), "^dev: soak takes")
        self.assertRegex(self.dev("--in", "bullseye", "build", status=2), "^dev: Debian bullseye is too old")
        self.assertRegex(self.dev("build", CXX="absent", status=1), "^dev: CXX is 'absent'")

    def test_a_program_does_not_run_in_another_directory_than_the_callers(self) -> None:
        said = self.call("env", "-C", "/", str(self.directory / "dev"), "--in", "trixie", "exec", "ls", status=2)
        self.assertRegex(said, "^dev: a Debian root sees only the checkout")


class Roots(InCheckout):
    """A mock debootstrap fills the root with a few of this machine's programs."""
    DEBOOTSTRAP = """set -e
        echo "$@" >>calls
        mkdir -p "$4"/{etc/apt/apt.conf.d,usr/sbin}
        touch "$4"/etc/{passwd,group}
        [ ! -p stall ] || { touch "$4/leftover"; echo >stall; sleep infinity; }
        programs=$(echo /usr/bin/{env,id,setpriv,unshare} /bin/{sh,umount})
        cp --parents $programs $(ldd $programs | grep -o '/[^ ]* ' | sort -u) "$4"
        install -d -o 42 -m 700 "$4/private" "$4/private/directory"
    """
    MICROMAMBA = """set -e
        until [ "$1" = --prefix ]; do shift; done
        mkdir -p "$2"/{bin,lib/gcc/target/16}
        echo '%{T*} %{!static:-rpath /opt/gcc/lib}' >"$2/lib/gcc/target/16/specs"
        printf '#!/bin/sh\\necho new compiler "$@"\\n' >"$2/bin/x86_64-conda-linux-gnu-c++"
        chmod +x "$2"/bin/*
    """
    HELPER = "tests/tooling/debian-root"

    def setUp(self) -> None:
        super().setUp()
        self.mock("bin/debootstrap", self.DEBOOTSTRAP)
        self.mock("bin/micromamba", self.MICROMAMBA)
        self.mock("bin/sync", "")
        self.environment = {"PATH": f"{self.directory}/bin:/usr/bin:/bin", "HOME": str(self.directory), "CXX": "old",
                            "OMXSUP_MIRROR": "file:///mirror", "OMXSUP_TEST_SEED": "7"}
        self.prefix: list[str] = []

    def helper(self, verb: str, *words: str, status: int = 0, suite: str = "sample") -> str:
        return self.call(*self.prefix, self.HELPER, verb, suite, *words, status=status, env=self.environment).strip()

    def become_nobody(self, ranges: str) -> None:
        self.write("ranges", ranges)
        self.call("chown", "-R", f"{NOBODY}:{NOBODY}", ".")
        self.prefix = ["unshare", "--mount", "sh", "-ec",
                       'mount -B ranges /etc/subuid; mount -B ranges /etc/subgid; "$@"',
                       "sh", "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]

    def check_whole_life(self, uid: int) -> None:
        self.helper("make")
        self.helper("make")
        self.assertRegex((self.directory / "calls").read_text(), r"\A.* sample .* file:///mirror\n\Z")
        script = "id -u; unshare -r id -u; echo /private* $OMXSUP_TEST_SEED $CXX >result; exit 5"
        self.assertEqual(self.helper("run", "sh", "-c", script, status=5), f"{uid}\n0")
        self.assertEqual((self.directory / "result").read_text(), "/private 7\n")
        self.assertEqual((self.directory / "result").stat().st_uid, uid)
        self.assertEqual(self.helper("administer", "id", "-u"), "0")
        self.assertEqual(self.helper("run", "c++", "a.cc"), "new compiler --sysroot=/ a.cc")
        self.assertNotIn(str(self.directory), pathlib.Path("/proc/self/mounts").read_text())
        self.helper("remove")
        self.assertEqual(list(self.directory.rglob("private")), [])
        self.assertTrue((self.directory / "result").exists())

    def test_root_makes_uses_and_removes_one(self) -> None:
        self.check_whole_life(0)

    def test_an_ordinary_user_does_too(self) -> None:
        self.become_nobody("nobody:200000:65536\n")
        self.check_whole_life(NOBODY)

    def test_a_user_with_too_few_ids_is_told_the_remedy(self) -> None:
        self.become_nobody("nobody:200000:10\n")
        self.assertIn("usermod --add-subuids", self.helper("make", status=1))

    def test_a_killed_creation_leaves_no_root_and_the_next_starts_afresh(self) -> None:
        root, stall = pathlib.Path(self.helper("path")), self.directory / "stall"
        os.mkfifo(stall)
        with subprocess.Popen([self.HELPER, "make", "sample"], cwd=self.directory, env=self.environment,
                              start_new_session=True) as maker:
            stall.read_text()
            os.killpg(maker.pid, signal.SIGKILL)
        self.assertFalse(root.exists())
        stall.unlink()
        self.helper("make")
        self.assertEqual([(root / name).exists() for name in ("leftover", "private")], [False, True])

    def test_a_failed_creation_says_why(self) -> None:
        self.mock("bin/debootstrap", 'mkdir "$4"; echo the reason; false')
        self.assertRegex(self.helper("make", status=1), "(?s)the reason.*OMXSUP_MIRROR")
        self.assertIn("does not exist", self.helper("run", "id", status=1))

    def test_a_root_without_its_compiler_gets_it_at_the_next_attempt(self) -> None:
        self.mock("bin/micromamba", "echo the reason; false")
        self.assertRegex(self.helper("make", status=1), "(?s)the reason.*could not install GCC 16")
        self.mock("bin/micromamba", self.MICROMAMBA)
        self.helper("make")
        self.assertEqual(self.helper("run", "c++"), "new compiler --sysroot=/")
        self.assertEqual(next(self.directory.rglob("specs")).read_text(), "%{T*}\n")
        self.assertEqual(len((self.directory / "calls").read_text().splitlines()), 1)

    def test_a_root_in_use_is_not_removed(self) -> None:
        self.helper("make")
        with subprocess.Popen([self.HELPER, "run", "sample", "sh", "-c", "echo; read line"], cwd=self.directory,
                              env=self.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as user:
            assert user.stdout and user.stdout.readline()
            self.assertIn("in use", self.helper("remove", status=1))

    def test_removing_an_unknown_root_fails(self) -> None:
        self.assertIn("there is no root", self.helper("remove", status=1))

    def test_a_suite_is_no_path(self) -> None:
        self.assertIn("not the code name", self.helper("remove", suite="../sample", status=1))


if __name__ == "__main__":
    if sys.argv[1:2] == ["Roots"] and (os.getuid() != 0 or not os.path.exists("/etc/subuid")):
        print("This test needs root and /etc/subuid.")
        sys.exit(77)
    unittest.main()
