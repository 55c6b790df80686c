"""Reads from the root of a supervisor or worker which of its components can reach which."""
import re

from sources import closing_bracket

MEMBER = re.compile(r"\b[a-z]\w*_\b")


class Wiring:
    """A member reaches what its initialiser names: by a reference, by a hook, or through a method of the root."""

    def __init__(self, root, code):
        """`root` is the class, and `code` has the definitions of its methods."""
        self.types, self._named = {}, {}
        for declaration in self._declarations(root.body):
            if found := re.match(r"(?:\s*(?:public|private):)?\s*([\w:<>]+)&? (\w+_)\b(.*)", declaration, re.S):
                self.types[found[2]] = found[1]
                self._named[found[2]] = self._names_in(found[3], root.name)
        self._read_methods(root.name, code)

    @staticmethod
    def _declarations(body):
        depth = start = 0
        for mark in re.finditer(r"[(){};]", body):
            depth += (mark[0] in "({") - (mark[0] in ")}")
            if depth == 0 and mark[0] == ";":
                yield body[start:mark.start()]
                start = mark.end()

    @staticmethod
    def _names_in(code, root):
        methods = re.findall(rf"&{root}::(\w+)", code) + re.findall(r"(?<![\w.>:])([a-z]\w*[^\W_])\(", code)
        return set(MEMBER.findall(code) + methods)

    def _read_methods(self, root, code):
        for head in re.finditer(rf"^(?=\S)[^(\n]*?\b{root}::(\w+)\(", code, re.M):
            text = code[head.end():code.index("\n}", head.end())]
            if head[1] == root:
                self._read_constructor(root, text)
                continue
            opening = code.index("{", head.end())
            body = code[opening:closing_bracket(code, opening)]
            self._named.setdefault(head[1], set()).update(self._names_in(body, root))

    def _read_constructor(self, root, text):
        for call in re.finditer(r"[:,]\s*(\w+_)(?=\()|\benlist(?=\((\w+_),)", text):
            arguments = text[call.end():closing_bracket(text, call.end())]
            self._named[call[1] or call[2]] |= self._names_in(arguments, root)

    def _reached_from(self, name):
        reached, front = set(), self._named[name]
        while front:
            reached |= front
            front = {other for each in front for other in self._named.get(each, ())} - reached
        return reached

    def largest_cycle(self):
        """The types of the most members that all reach each other."""
        reach = {member: self._reached_from(member) for member in self.types}
        cycles = ([other for other in reach if other in reach[member] and member in reach[other]] for member in reach)
        return sorted(self.types[member] for member in max(cycles, key=len))
