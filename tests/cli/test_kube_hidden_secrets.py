"""A command that prints a Secret without its values names --show-secrets, on stderr."""

import json
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.backups.sample_repository import Cluster

GET = "get {db} secret db -n shop"


@pytest.fixture(scope="module")
def db(tmp_path_factory: pytest.TempPathFactory) -> Path:
    cluster, metadata = Cluster(), {"name": "db", "namespace": "shop"}
    for password in ("b2xk", "bmV3"):
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"password": password}}
        cluster.put(b"/registry/secrets/shop/db", json.dumps(secret).encode())
    return cluster.file(tmp_path_factory.mktemp("secrets") / "k.db")


@pytest.mark.parametrize(
    "line",
    [
        f"{GET} -o yaml",
        f"{GET} -o json",
        f"{GET} -o jsonpath={{{{.data.password}}}}",
        f"{GET} -o custom-columns=P:.data.password",
        "dump {db}",
        "history {db} secret db -n shop",
        "search {db} password",
        "search {db} bmV3",
        "lost --from {db} --revision 2 --to {db}",
    ],
)
def test_a_hidden_value_comes_with_the_option_that_prints_it(
    line: str, db: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    words = ["kube", *line.format(db=db).split()]
    run(words, {})
    out, err = capsys.readouterr()
    assert err.count("--show-secrets") == 1
    assert "--show-secrets" not in out and "bmV3" not in out
    run([*words, "--show-secrets"], {})
    out, err = capsys.readouterr()
    assert "bmV3" in out and "--show-secrets" not in err


def test_a_table_of_secrets_has_no_values_to_miss(db: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["kube", *GET.format(db=db).split()], {}) == 0
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("options", [(), ("--history",)])
def test_the_json_of_a_hidden_key_comes_with_the_option_too(
    options: tuple[str, ...], db: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["get", str(db), "/registry/secrets/shop/db", "-o", "json", *options], {}) == 0
    assert "--show-secrets" in capsys.readouterr().err
