"""Follows the links of the Markdown pages as GitHub would. It fetches nothing, so it skips links to other sites."""
import functools
import html
import os
import pathlib
import re
import urllib.parse

INDEX = pathlib.Path("docs/README.md")

FENCE = re.compile(r"[ >]*(`{3,}(?=[^`]*$)|~{3,})(.*)")
COMMENT = re.compile(r"<!--.*?-->", re.S)
CODE_SPAN = re.compile(r"(?<![`\\])(`+)(?!`)((?:(?!\n\s*\n).)+?)(?<!`)\1(?!`)", re.S)
HEADING = re.compile(r"^ {0,3}#{1,6} +(.*?)(?: +#+)? *$|^ {0,3}([^\s|#*>-].*)\n {0,3}(?:=+|-+) *$", re.M)
NAMED_ELEMENT = re.compile(r"""<\w+\s[^>]*?\b(?:id|name)=["']([^"']+)""")
TARGET = re.compile(r"""(?<!\\)\]\(\s*(?:<([^>\n]*)>|((?:[^\s()]|\([^\s()]*\))+))  # [text](target), or an image
                      | ^\ {0,3}\[[^\]^][^\]]*\]:\s*<?([^\s>]+)                    # [label]: target
                      | <(?:a|img)\s[^>]*?\b(?:href|src)=["']([^"']+)""", re.M | re.X)


def blank(match):
    """Keeps the numbers of the lines."""
    return re.sub(r"[^\n]", " ", match[0])


def without_fenced_code(text):
    opening, lines = None, []
    for line in text.splitlines():
        fence = FENCE.match(line)
        lines.append("" if opening or fence else line)
        if fence and not opening:
            opening = fence[1]
        elif fence and fence[1].startswith(opening) and not fence[2].strip():
            opening = None
    return "\n".join(lines)


def slug(heading):
    """GitHub takes the text as it is shown, in lower case, drops its punctuation and makes each space a hyphen."""
    text = CODE_SPAN.sub(lambda span: "".join(f"&#{ord(character)};" for character in span[2].strip()), heading)
    text = re.sub(r"\]\([^)]*\)|<[^>]*>", "", text)
    text = re.sub(r"(?<!\w)(_+)(\S.*?)\1(?!\w)", r"\2", text)
    return re.sub(r"[^\w -]", "", html.unescape(text).strip().lower()).replace(" ", "-")


class Page:
    def __init__(self, text):
        self.text = without_fenced_code(text)
        self.prose = COMMENT.sub(blank, CODE_SPAN.sub(blank, self.text))

    @functools.cached_property
    def anchors(self):
        found = set()
        for heading in HEADING.finditer(COMMENT.sub(blank, self.text)):
            name = first = slug(heading[1] or heading[2] or "")
            repeats = 0
            while name in found:
                repeats += 1
                name = f"{first}-{repeats}"
            found.add(name)
        return found | set(NAMED_ELEMENT.findall(self.prose))

    def links(self):
        """The line and the target of each link and image that stays within the repository."""
        for match in TARGET.finditer(self.prose):
            target = match[match.lastindex]
            if not re.match(r"[a-zA-Z][a-zA-Z0-9+.-]*:|//", target):
                yield self.prose.count("\n", 0, match.start()) + 1, target


def read_pages(root):
    """All pages outside the build directories. It does not ask git, so it also works in an exported tree."""
    paths = list(root.glob("*.md"))
    for folder in root.iterdir():
        if folder.is_dir() and folder.name != ".git" and not folder.name.startswith("build"):
            paths += folder.rglob("*.md")
    return {path.relative_to(root): Page(path.read_text(encoding="utf-8")) for path in sorted(paths)}


def destination(page, target):
    """The path from the root of the repository, and the anchor."""
    parts = urllib.parse.urlsplit(target)
    name = urllib.parse.unquote(parts.path)
    path = name.lstrip("/") if name.startswith("/") else page.parent / name if name else page
    return pathlib.Path(os.path.normpath(path)), urllib.parse.unquote(parts.fragment)


def broken_links(root):
    pages = read_pages(root)
    for name, page in pages.items():
        for line, target in page.links():
            path, anchor = destination(name, target)
            shown = pages.get(path) or pages.get(path / "README.md")
            if path.parts[:1] == ("..",):
                yield f"{name}:{line}: links to {target}, which is outside the repository."
            elif not (root / path).exists():
                yield f"{name}:{line}: links to {target}, which does not exist."
            elif anchor and shown and anchor not in shown.anchors:
                yield f"{name}:{line}: links to {target}, but that page has no such heading."


def unlisted_pages(root):
    pages = read_pages(root)
    listed = {destination(INDEX, target)[0] for _, target in pages.get(INDEX, Page("")).links()}
    for name in pages:
        if name.is_relative_to(INDEX.parent) and name not in listed | {INDEX}:
            yield f"{name}: is not in the index. Add a line for it to {INDEX}."
