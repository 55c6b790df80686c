"""Prints a manual page from its scdoc source, with the commands and keys as the program lists them.

manual_page.py OMXSUP SOURCE
"""
import os
import pathlib
import re
import subprocess
import sys


def said_by_omxsup(*words: str) -> str:
    return subprocess.check_output([os.path.abspath(sys.argv[1]), *words], text=True)


def escaped(text: str) -> str:
    return re.sub(r"([\\*_]|^[|[])", r"\\\1", text).replace("`", "'")


def entry(term: str, meaning: str) -> str:
    return f"*{escaped(term)}*\n\t{escaped(meaning)}\n\n"


def command(*words: str) -> str:
    """Its section, and those of its subcommands."""
    summary, _, rest = said_by_omxsup(*words, "--help").partition("\n")
    # The program's own help lists the commands in groups, and no option begins with a letter.
    own, _, below = rest.partition("\nSubcommands:") if words else ("", "", rest)
    text = f"## omxsup {' '.join(words)}\n\n{escaped(summary)}.\n\n" if words else ""
    for line in re.findall(r"^  (\S.*(?:\n {4,}.*)?)", own, re.MULTILINE):
        # The meaning begins in column 30, of the next line if the term is too long.
        term, meaning = line.split("\n") if "\n" in line else (line[:28], line[28:])
        if not term.startswith("-h,"):
            text += entry(term.strip(), meaning.strip())
    return text + "".join(command(*words, name) for name in re.findall(r"^  ([a-z][a-z-]*) ", below, re.MULTILINE))


def keys() -> str:
    text = ""
    for line in said_by_omxsup("policy", "keys").splitlines():
        if line.startswith("## "):
            text += line + "\n\n"
        elif row := re.fullmatch(r"\| `(.*)` \| (.*) \| (.*) \|", line):
            text += entry(row[1], f"{row[3]} The value is {row[2]}.")
    return text


def main() -> None:
    source = pathlib.Path(sys.argv[2]).read_text()
    page = re.sub(r"@(COMMANDS|KEYS)@\n\n", lambda mark: keys() if mark[1] == "KEYS" else command(), source)
    subprocess.run(["scdoc"], input=page, text=True, check=True)


if __name__ == "__main__":
    main()
