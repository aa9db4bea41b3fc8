"""Importing a submodule sets an attribute of its package, which replaces a lazily exported object of the same name."""

import ast
from pathlib import Path

import backstay


def test_no_package_lazily_exports_an_object_under_the_name_of_a_submodule() -> None:
    source = Path(backstay.__file__).parent
    conflicts = []
    for file in source.rglob("__init__.py"):
        package = ".".join(file.parent.relative_to(source.parent).parts)
        submodules = {path.stem for path in file.parent.iterdir()}
        for node in ast.parse(file.read_bytes()).body:
            if isinstance(node, ast.ImportFrom) and node.is_lazy and node.module != package:
                conflicts += [f"{package}.{alias.name}" for alias in node.names if alias.name in submodules]
    assert conflicts == []
