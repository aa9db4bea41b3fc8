"""House rules that no ready-made linter knows: `make lint` runs this over every file that git tracks or would track.

* A Python file that nobody can read in one go is refused (length), and so is one that does not say what it is.
* No file names a directory of the machine that it was written on; no lock names a registry.
* Below `cli` nothing prints.
* Nothing imports a test file: what tests share is in `tests/support`.
* No f-string puts a value into a command that people copy: `backstay.errors.suggest` quotes it.
* The product asks `runtime/file_status.py` whether a file exists: `Path.exists` and its like answer "no" for an I/O error too.
* A function, class or method of the product that nothing in the product names is refused: use it, or remove it.
* No two modules of the product import each other, directly or through others, in Python or in Rust. A lazy import
  counts too, because it only hides the cycle.

A line that must break the second rule, because it is about such a place, carries the words `house: allow-path`; one with a
command that nobody copies carries `house: allow-command`. A definition that
others call, programs above all, says who: `# used by: programs`. Methods that a class of another package wants need not.
"""

import ast
import functools
import gc
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from tools.import_graph import circles, python_graph, python_module, rust_graph, rust_module

ROOT = Path(__file__).resolve().parent.parent
GENERATED = ": do not edit."
DATA = ("tests/data/",)
PRODUCT = "src/backstay/"
EXTENSION = "native/src/"
DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
PLAIN_BASES = ("Protocol", "Generic", "NamedTuple", "Enum", "IntEnum", "Flag", "IntFlag", "object")
USED_BY = "# used by: "
LONGEST_SOURCE, LONGEST_TEST = 700, 1000
ALLOWANCE = "house: allow-path"
MACHINE_PATH = re.compile(r"(?<![\w.~}*-])/(?:work|root|home/[a-z][\w-]*)/[\w.]")
ALLOWED_COMMAND = "house: allow-command"
COMMAND_WITH_VALUE = re.compile(
    r"(?<![\w/.-])(?:(?:sudo|ssh|kubectl|oc|systemctl|journalctl|etcdctl|etcdutl|kubeadm|talosctl|chown|chmod|mkdir|mv|fuser) "
    r"|backstay (?!(?:does|did|has|can|cannot|will|no|image|repository|\w+ed|\w+ies) )[a-z])[^`\n;:]*\0"
    r"|[ (`]--[a-z][a-z-]+ \0"
)
"""Matches an f-string whose values are replaced with NUL. Sentences such as "backstay cannot ..." are not commands."""
FILE_STATUS = "src/backstay/runtime/file_status.py"
PATH_QUESTIONS = {"exists": 0, "is_file": 0, "is_dir": 0, "is_symlink": 0, "glob": 1, "rglob": 1}
"""The methods of `Path` that hide errors, and how many arguments they take."""
ADDRESS = re.compile(r"https?://|^\s*--(?:index-url|extra-index-url|find-links)")
IGNORED_WITHOUT_GIT = ("dist", "build", "__pycache__")


@dataclass(frozen=True, slots=True, order=True)
class Breach:
    """One broken rule."""

    path: str
    line: int
    message: str

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: {self.message}"


def main(root: Path = ROOT) -> int:
    """Check every file and print what was found."""
    files = project_files(root)
    breaches = [breach for path in files for breach in check_file(root, path)]
    breaches = sorted([*breaches, *check_unnamed(root, files), *check_circles(root, files)])
    for breach in breaches:
        print(breach)
    return 1 if breaches else 0


def project_files(root: Path) -> list[str]:
    """What git tracks or would track; in an unpacked sdist, without git, everything that is not hidden or built."""
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z"]
    try:
        done = subprocess.run(listing, cwd=root, capture_output=True, text=True, check=False)
        if done.returncode == 0:
            return sorted(name for name in done.stdout.split("\0") if name and (root / name).is_file())
    except FileNotFoundError:
        pass
    found = (path.relative_to(root) for path in root.rglob("*") if path.is_file())
    return sorted(
        path.as_posix()
        for path in found
        if not any(part.startswith(".") or part in IGNORED_WITHOUT_GIT for part in path.parts)
    )


def check_file(root: Path, path: str) -> Iterator[Breach]:
    """All breaches of one file."""
    try:
        content = (root / path).read_bytes()
    except OSError:
        return  # another program removed it meanwhile
    if b"\0" in content[:8192]:
        return
    text = content.decode("utf-8", errors="replace")
    yield from check_paths(path, text)
    if path.endswith(".lock") and PurePosixPath(path).name != "Cargo.lock":  # cargo always writes the public name
        yield from check_lock(path, text)
    if path.endswith(".py") and not path.startswith(DATA) and not is_generated(text):
        yield from check_length(path, text)
        yield from check_python(path, text)


def is_generated(text: str) -> bool:
    """Whether the first line says that a program writes this file."""
    return GENERATED in text.partition("\n")[0]


def check_paths(path: str, text: str) -> Iterator[Breach]:
    """No machine's own directories."""
    for number, line in enumerate(text.splitlines(), start=1):
        if (found := MACHINE_PATH.search(line)) and ALLOWANCE not in line:
            yield Breach(path, number, f"names a directory of one machine: `{found[0]}...`")


def check_lock(path: str, text: str) -> Iterator[Breach]:
    """A lock says what, never from where."""
    for number, line in enumerate(text.splitlines(), start=1):
        if ADDRESS.search(line):
            yield Breach(path, number, "a lock must not name a registry")


def check_length(path: str, text: str) -> Iterator[Breach]:
    """The limit of a file's length."""
    longest = LONGEST_TEST if path.startswith("tests/") else LONGEST_SOURCE
    lines = text.count("\n")
    if lines > longest:
        yield Breach(path, longest, f"{lines} lines, at most {longest}: split it by subject")


def check_python(path: str, text: str) -> Iterator[Breach]:
    """A docstring for the module, no printing below `cli`, and no command with an unquoted value."""
    try:
        tree = _parsed(text)
    except SyntaxError as error:
        yield Breach(path, error.lineno or 1, f"does not parse: {error.msg}")
        return
    if tree.body and ast.get_docstring(tree) is None:
        yield Breach(path, 1, "the module does not say what it is: give it a docstring")
    if path.startswith(PRODUCT):
        yield from check_commands(path, text, tree)
        yield from check_file_status(path, tree)
    else:
        yield from check_test_imports(path, tree)
    if path.startswith("src/") and PurePosixPath(path).parts[2:3] != ("cli",):
        for node in _nodes(tree):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "print":
                yield Breach(path, node.lineno, "only `cli` prints")


def check_test_imports(path: str, tree: ast.AST) -> Iterator[Breach]:
    """Imports of test files."""
    for node in _nodes(tree):
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            package = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            if any(re.match(r"tests\.(\w+\.)*test_", package + alias.name) for alias in node.names):
                yield Breach(path, node.lineno, "imports a test file: move what is shared to tests/support")


def check_commands(path: str, text: str, tree: ast.AST) -> Iterator[Breach]:
    """Suggested commands that are put together without quotation."""
    lines = text.splitlines()
    for node in ast.walk(tree):
        if isinstance(node, ast.JoinedStr):
            shown = "".join(str(part.value) if isinstance(part, ast.Constant) else "\0" for part in node.values)
            is_allowed = any(ALLOWED_COMMAND in line for line in lines[node.lineno - 1 : node.end_lineno])
            if COMMAND_WITH_VALUE.search(shown) and not is_allowed:
                yield Breach(path, node.lineno, "a command with a value: `backstay.errors.suggest` quotes it")


def check_file_status(path: str, tree: ast.AST) -> Iterator[Breach]:
    """Calls of the methods of `Path` that take an error for a missing file."""
    if path == FILE_STATUS:
        return
    for node in _nodes(tree):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and not node.keywords:
            name = node.func.attr
            if PATH_QUESTIONS.get(name) == len(node.args):
                yield Breach(path, node.lineno, f"`Path.{name}` hides errors: use `backstay.runtime.file_status`")


def check_unnamed(root: Path, files: Sequence[str]) -> Iterator[Breach]:
    """Definitions of the product that no code of it names; what stands in docstrings and comments does not count."""
    python = [path for path in files if path.startswith(PRODUCT) and path.endswith(".py")]
    sources = {path: (root / path).read_text() for path in python}
    try:
        trees = {path: _parsed(text) for path, text in sources.items()}
    except SyntaxError:
        return  # `check_python` has named the file
    named = Counter(name for tree in trees.values() for name in _names(tree))
    classes = [node for tree in trees.values() for node in _nodes(tree) if isinstance(node, ast.ClassDef)]
    bases = {node.name: _bases(node) for node in classes}
    for path, tree in trees.items():
        if is_generated(sources[path]):
            continue
        lines = sources[path].splitlines()
        wanted = {
            id(method)
            for node in _nodes(tree)
            if isinstance(node, ast.ClassDef) and _has_foreign_base(_bases(node), bases)
            for method in node.body
        }
        for node in _nodes(tree):
            if not isinstance(node, DEFINITIONS) or node.name.startswith("__") or id(node) in wanted:
                continue
            own = lines[node.lineno - 1 : node.end_lineno]
            if named[node.name] > sum(line.count(node.name) for line in own) or USED_BY in own[0]:
                continue  # the text is quick to look at, and settles nearly all
            if named[node.name] <= Counter(_names(node))[node.name]:
                yield Breach(path, node.lineno, f"nothing names `{node.name}`: use it, remove it, or say who does")


def check_circles(root: Path, files: Sequence[str]) -> Iterator[Breach]:
    """Modules of the product that import each other, in Python or in Rust."""
    python = {python_module(path): path for path in files if path.startswith(PRODUCT) and path.endswith(".py")}
    stubs = [python_module(path) for path in files if path.startswith(PRODUCT) and path.endswith(".pyi")]
    rust = {rust_module(path): path for path in files if path.startswith(EXTENSION) and path.endswith(".rs")}
    paths = python | rust
    sources = {name: (root / path).read_text() for name, path in paths.items()}
    try:
        trees = {name: _parsed(sources[name]) for name in python}
    except SyntaxError:
        return  # `check_python` has named the file
    for circle, line in circles(python_graph(trees, stubs) | rust_graph({name: sources[name] for name in rust})):
        way = " -> ".join(circle)
        yield Breach(paths[circle[0]], line, f"a circle of imports: {way}; move what both need into a third module")


@functools.cache
def _parsed(text: str) -> ast.Module:
    return ast.parse(text)


@functools.cache
def _nodes(tree: ast.AST) -> list[ast.AST]:
    """All nodes of a tree; several rules go through them."""
    return list(ast.walk(tree))


def _bases(node: ast.ClassDef) -> list[str]:
    return [ast.unparse(base).partition("[")[0] for base in node.bases]


def _has_foreign_base(names: Sequence[str], bases: Mapping[str, Sequence[str]]) -> bool:
    """Whether one of these classes, or one above them, is of another package."""
    above = [name for name in names if name not in PLAIN_BASES]
    return any(name not in bases or _has_foreign_base(bases[name], bases) for name in above)


def _names(tree: ast.AST) -> Iterator[str]:
    """Every name that code uses, also in a text, as tables of lazy imports have it."""
    docstrings = {
        id(statement.value)
        for node in _nodes(tree)
        if isinstance(node, (ast.Module, *DEFINITIONS))
        for statement in node.body
        if isinstance(statement, ast.Expr)
    }
    for node in _nodes(tree):
        if isinstance(node, ast.Name):
            yield node.id
        elif isinstance(node, ast.Attribute):
            yield node.attr
        elif isinstance(node, ast.alias):
            yield node.name.rpartition(".")[2]
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in docstrings:
            yield from re.findall(r"\w+", node.value)


if __name__ == "__main__":
    gc.disable()  # the trees of the whole project live to the end, and looking for garbage in them takes half of the time
    sys.exit(main())
