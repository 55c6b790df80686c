"""Reads which C++ files the meson.build of a top-level folder compiles."""
import pathlib
import re
import subprocess

UNIT = re.compile(r"^  '(\w+)': '+([^']+)'", re.M)


def listed_sources(root, top):
    """Maps the name of each unit to its files, in their order."""
    table = re.search(r"^foreach name, paths : \{\n(.*?)^\}", (root / top / "meson.build").read_text(), re.M | re.S)
    units = {}
    for name, paths in UNIT.findall(table[1]):
        text = subprocess.check_output([root / "protocol/pch/write-unit", root, top, *paths.split()], text=True)
        units[name] = [pathlib.Path(path) for path in re.findall(r'"(.*)"', text)]
    return units


def named_sources(root, top):
    """The files that are compiled alone."""
    return {pathlib.Path(top, name) for name in re.findall(r"'([\w/]+\.cc)'", (root / top / "meson.build").read_text())}
