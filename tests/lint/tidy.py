"""Runs clang-tidy, which needs seconds for each file's system headers, as seldom as it can."""
import contextlib
import hashlib
import os
import pathlib
import re
import subprocess
import tempfile

# Following calls into the standard library doubles the analyzer's time, and finds nothing in our code.
ANALYZER = ["-Xclang", "-analyzer-config", "-Xclang", "c++-stdlib-inlining=false,max-nodes=20000"]
FLAGS = {"c": ["-xc", "-std=gnu23", "-I.", "-Isupervisor/library"],
         "c++": ["-xc++", "-std=c++23", "-I.", "-Wno-pragma-once-outside-header"]}
PASSED = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or "~/.cache").expanduser() / "omxsup-lint"


def _output(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL).stdout


def _fingerprint(tool, source, options, flags):
    """Of everything that the result depends on. None if the preprocessor cannot tell."""
    with contextlib.suppress(OSError):
        if text := _output("c++", "-E", "-C", "-dD", "-P", *flags, source):
            settings = _output(tool, "--version") + _output(tool, "--dump-config", *options, source, "--")
            return hashlib.sha256(text + settings + pathlib.Path(source).read_bytes() + repr(ANALYZER).encode())
    return None


def check(tool, source, language, options=()):
    """Returns the findings, or None. A pass is remembered until the file or anything that it includes changes."""
    fingerprint = _fingerprint(tool, source, options, FLAGS[language])
    mark = fingerprint and PASSED / fingerprint.hexdigest()
    if mark and mark.exists():
        return None
    result = subprocess.run([tool, "--quiet", *options, source, "--", *FLAGS[language], *ANALYZER],
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    if result.returncode != 0:
        return result.stdout
    if mark:
        with contextlib.suppress(OSError):
            PASSED.mkdir(parents=True, exist_ok=True)
            mark.touch()
    return None


def check_together(tool, paths):
    """Checks C++ files in one run, through a file that includes them all, so that their headers are read once."""
    # The analyzer skips included sources unless the including file has such a name.
    with tempfile.NamedTemporaryFile("w", prefix="UnifiedSource", suffix=".cc") as source:
        source.writelines(f'#include "{path}"  // NOLINT(bugprone-suspicious-include)\n' for path in paths)
        source.flush()
        ours = "(^|/)(" + "|".join(re.escape(str(path)) for path in paths) + ")$"
        return check(tool, source.name, "c++", ["--config-file=.clang-tidy", "--header-filter=" + ours])
