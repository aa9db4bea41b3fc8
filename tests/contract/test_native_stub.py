"""mypy checks calls of the Rust extension against a hand-written stub, so the stub must match the extension."""

import ast
import importlib
from pathlib import Path

import backstay
from tests.support.server.store_servers import needs_native


def declared_names(body: list[ast.stmt]) -> list[str]:
    names = []
    for statement in body:
        if isinstance(statement, ast.FunctionDef | ast.ClassDef):
            names.append(statement.name)
        elif isinstance(statement, ast.AnnAssign):
            names.append(ast.unparse(statement.target))
    return names


def test_the_extension_provides_every_name_that_its_stub_declares() -> None:
    needs_native()
    extension = importlib.import_module("backstay._native")
    stub = ast.parse(Path(backstay.__file__).with_name("_native.pyi").read_text())
    scopes = [(extension, stub.body)]
    scopes += [(getattr(extension, node.name), node.body) for node in stub.body if isinstance(node, ast.ClassDef)]
    missing = [
        (scope.__name__, name) for scope, body in scopes for name in declared_names(body) if not hasattr(scope, name)
    ]
    assert missing == []
