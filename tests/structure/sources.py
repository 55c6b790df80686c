"""Reads the product's C and C++ files as text. It knows only as much of the grammar as this project's style uses."""
import dataclasses
import functools
import pathlib
import re

COMMENT_OR_LITERAL = re.compile(r'''//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\\n])*"|(?<!\w)'(?:\\.|[^'\\\n])+?\'''', re.S)
SUFFIXES = (".h", ".cc", ".c", ".S", ".py")
CLASS_HEAD = re.compile(r"^ *(?:template <.*> )?(class|struct) (\w+)(?: final)?(?: : [^{;]*)? \{", re.M)


def closing_bracket(code, opening):
    """The place of the brace or parenthesis that closes the one at `opening`."""
    depth, pair = 0, "{}" if code[opening] == "{" else "()"
    for bracket in re.compile(f"[{pair}]").finditer(code, opening):
        depth += 1 if bracket[0] == pair[0] else -1
        if depth == 0:
            return bracket.start()
    raise ValueError("a bracket is not closed")


def without_nested(code, opening, closing):
    """Keeps only the outermost pair of each group of these brackets."""
    depth, kept = 0, []
    for character in code:
        depth -= character == closing and depth > 0
        if depth == 0:
            kept.append(character)
        depth += character == opening
    return "".join(kept)


@dataclasses.dataclass
class Class:
    name: str
    path: pathlib.Path
    body: str
    starts_public: bool

    def _members(self):
        """Yields (is public, declaration), without bodies, parameters and template arguments."""
        plain = re.sub(r"\w+ \(\*(\w+)\)\([^()]*\)", r"pointer \1", re.sub(r" (<<|>>|[<>]=?) |->", " ", self.body))
        flat = without_nested(without_nested(plain, "{", "}"), "(", ")")
        flat = re.sub(r"decltype\(\)|struct \w+(?=[&*]? \w+\s*[{;=,\[])", "type", flat)
        flat = without_nested(re.sub(r"operator[^(]*(\(\))?(?=\()", "operator", flat), "<", ">")
        is_public = self.starts_public
        for part in re.split(r";|\{\}|\b(public|private|protected):", flat):
            if part in ("public", "private", "protected"):
                is_public = part == "public"
            elif part:
                yield is_public, part

    def public_fields(self):
        """Their names. A field of an unnamed struct's type counts once."""
        for is_public, member in self._members():
            if is_public and not re.match(r"\s*(enum|struct|class|using|static|friend|template)\b", member):
                declarators = [part.partition("=")[0] for part in member.split(",")]
                if "(" not in declarators[0]:
                    names = (re.search(r"(\w+)\s*(\[.*\]|: \d+)?\s*$", each) for each in declarators)
                    yield from (name[1] for name in names if name and name[1] not in ("const", "noexcept"))

    def writable_results(self):
        """Its public methods that return a pointer or reference through which it could be changed."""
        return [member for is_public, member in self._members()
                if is_public and re.match(r"[^(=]*[&*] \w+\(", member) and not re.match(r"[^(]*\bconst ", member)]


class Source:
    def __init__(self, root, path):
        self.path = path
        self.text = (root / path).read_text()

    @functools.cached_property
    def code(self):
        """The text with comments and literals blanked out."""
        return COMMENT_OR_LITERAL.sub(lambda match: re.sub(r"[^\n]", " ", match[0]), self.text)

    def comments(self):
        return "\n".join(text for text in COMMENT_OR_LITERAL.findall(self.text) if text.startswith("/"))

    def includes(self):
        return [pathlib.Path(name) for name in re.findall(r'^#\s*include "(.*)"', self.text, re.M)]

    def classes(self):
        return [Class(head[2], self.path, self.code[head.end():closing_bracket(self.code, head.end() - 1)],
                      head[1] == "struct") for head in CLASS_HEAD.finditer(self.code)]

    def top_level_types(self):
        return re.findall(r"^(?:class|struct|enum class|enum) (\w+)(?: final)?(?: : [^{;]*)? \{", self.code, re.M)

    def classes_with_definitions(self):
        """The classes of which it defines a method outside the class."""
        return set(re.findall(r"^(?=\S)[^(=\n]*?(?<![\w:])([A-Z]\w*)(?:::\w+)*::~?\w+\(", self.code, re.M))


def read_sources(root, folders):
    paths = (path for folder in folders for path in sorted((root / folder).rglob("*")))
    return [Source(root, path.relative_to(root)) for path in paths if path.suffix in SUFFIXES]
