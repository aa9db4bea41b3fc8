"""Which module imports which, in Python and in Rust, and the circles among them. `check_house.py` refuses every circle.

A graph maps each module to the modules that it imports, each with the line of the import.
"""

import ast
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

Graph = dict[str, dict[str, int]]

_RUST_TOKEN = re.compile(
    r"""//[^\n]* | /\*.*?\*/ | b?r(\#*)".*?"\1 | "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])'  # no code
    | (?P<code> \#\[cfg\(test\)\] | \w+ | :: | \S )""",
    re.DOTALL | re.VERBOSE,
)


def circles(graph: Graph) -> Iterator[tuple[list[str], int]]:
    """Each circle, whose last module is its first one, and the line at which the first imports the second."""
    left = {name: {other: line for other, line in imports.items() if other != name} for name, imports in graph.items()}
    while True:
        try:
            TopologicalSorter(left).prepare()
            return
        except CycleError as found:
            circle: list[str] = found.args[1][::-1]
            yield circle, left[circle[0]].pop(circle[1])  # so that the next round finds the next circle


def python_module(path: str) -> str:
    """`backstay.cli` for `src/backstay/cli/__init__.py`."""
    return path.removeprefix("src/").rpartition(".")[0].removesuffix("/__init__").replace("/", ".")


def python_graph(trees: Mapping[str, ast.AST], stubs: Collection[str] = ()) -> Graph:
    """The graph of these modules, with imports inside functions and for types only. `stubs` are modules without source."""
    modules = {*trees, *stubs}
    return {name: dict(_python_imports(tree, modules)) for name, tree in trees.items()}


def _python_imports(tree: ast.AST, modules: Collection[str]) -> Iterator[tuple[str, int]]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from ((alias.name, node.lineno) for alias in node.names if alias.name in modules)
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                name = f"{node.module}.{alias.name}"
                if (home := name if name in modules else node.module) in modules:
                    yield str(home), node.lineno


def rust_module(path: str) -> str:
    """`crate::wire` for `native/src/wire/mod.rs`."""
    inside = path.partition("src/")[2].removesuffix(".rs").removesuffix("/mod")
    return "crate" if inside == "lib" else f"crate::{inside.replace('/', '::')}"


def rust_graph(sources: Mapping[str, str]) -> Graph:
    """The graph of these files, from every path in their code. `mod x;` and a file's own `#[cfg(test)] mod` do not count."""
    return {name: dict(_rust_imports(name, text, sources.keys())) for name, text in sources.items()}


def _rust_imports(module: str, text: str, modules: Collection[str]) -> Iterator[tuple[str, int]]:
    tokens = [token for token in _RUST_TOKEN.finditer(text) if token["code"]]
    words = [token[0] for token in tokens]
    scopes: list[list[str] | None] = [module.split("::")]  # the module inside each open brace; None in tests
    at = 0
    while at < len(words):
        start, scope = at, scopes[-1]
        at += 1
        if words[start] == "{":
            if scope is not None and words[start - 2] == "mod":
                scope = None if words[start - 3] == "#[cfg(test)]" else [*scope, words[start - 1]]
            scopes.append(scope)
        elif words[start] == "}":
            scopes.pop()
        elif words[start] == "pub" and words[at] == "(":  # `pub(in crate::wire)` imports nothing
            at = words.index(")", at)
        elif scope is not None and words[start].isidentifier() and words[at : at + 1] == ["::"]:
            paths, at = _rust_paths(words, start)
            for path in paths:
                if home := _rust_home(scope, path, modules):
                    yield home, text.count("\n", 0, tokens[start].start()) + 1


def _rust_paths(words: Sequence[str], at: int) -> tuple[list[list[str]], int]:
    """The paths of `a::b` or `a::{b, c::d}`, which begins at `at`, and the position after it."""
    if words[at] == "{":
        paths: list[list[str]] = []
        at += 1
        while words[at] != "}":
            found, at = _rust_paths(words, at)
            paths += found
            at += 2 * (words[at] == "as")
            at += words[at] == ","
        return paths, at + 1
    if words[at + 1] != "::":
        return [[words[at]]], at + 1
    rests, end = _rust_paths(words, at + 2)
    return [[words[at], *rest] for rest in rests], end


def _rust_home(scope: Sequence[str], path: Sequence[str], modules: Collection[str]) -> str:
    """The innermost file on `path`. A path of another crate leads to the file in which it stands."""
    parts = list(scope)
    for word in path:
        if word == "crate":
            parts = ["crate"]
        elif word == "super":
            parts.pop()
        elif word != "self":
            parts.append(word)
    return next((name for end in range(len(parts), 0, -1) if (name := "::".join(parts[:end])) in modules), "")
