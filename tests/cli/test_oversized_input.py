"""Oversized input, and small input that expands, is rejected with a specific code in bounded memory.

Each command runs in a separate process. With `-s`, the tests print its CPU time and peak memory.
"""

import gzip
import io
import json
import re
import subprocess
import sys
import tarfile
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.backups.sample_repository import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.extended]

MOST_MEBIBYTES = 512
MEBIBYTE = 1 << 20
CONFIG_MAP = b'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c","namespace":"n"}'
CBOR_CONFIG_MAP = b"\xd9\xd9\xf7\xa3\x44kind\x49ConfigMap\x4aapiVersion\x42v1\x41a"
PATCH = "- target: {kind: ConfigMap}\n  patch:\n  - {op: add, path: /x, value: {}}\n"
LAUNCHER = """
import os, resource, sys
resource.setrlimit(resource.RLIMIT_DATA, (2 << 30, 2 << 30))
resource.setrlimit(resource.RLIMIT_CPU, (100, 100))
_, status, used = os.wait4(os.posix_spawn(sys.argv[1], sys.argv[1:], os.environ), 0)
print("\\n", os.waitstatus_to_exitcode(status), used.ru_maxrss >> 10, used.ru_utime + used.ru_stime)
"""
"""A small parent process, because the peak memory of a child includes that of its parent."""


class Outcome(NamedTuple):
    status: int
    text: str


def measured(directory: Path, *words: str) -> Outcome:
    command = [sys.executable, "-I", "-S", "-c", LAUNCHER, sys.executable, "-m", "backstay", *words]
    environment = {"HOME": str(directory), "TMPDIR": str(directory), "BACKSTAY_HOST_ROOT": str(directory)}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=True)
    output, _, usage = done.stdout.rstrip().rpartition("\n")
    status, mebibytes, seconds = usage.split()
    sys.stdout.write(f"MEASURED status {status}, {mebibytes} MiB, {float(seconds):.1f} s\n")
    assert int(mebibytes) < MOST_MEBIBYTES
    return Outcome(int(status), done.stderr[:2000] + done.stderr[-500:] + output[:2000])


def snapshot(directory: Path, value: bytes = CONFIG_MAP + b"}") -> str:
    cluster = Cluster()
    cluster.put(b"/registry/configmaps/n/c", value)
    return str(cluster.file(directory / "backup.db"))


def aliased(value: str, count: int) -> str:
    return f"[&a {value}, {'*a,' * count}]"


def chain_of_aliases(length: int, link: str) -> str:
    links = (f"&a{number + 1} {link.replace('*', f'*a{number} ')}" for number in range(length))
    return f"[&a0 {{k: v}}, {', '.join(links)}]"


YAML_VALUES: dict[str, Callable[[], str]] = {
    "repeated text": lambda: aliased(f'"{"x" * 500_000}"', 10_000),
    "doubling aliases": lambda: chain_of_aliases(60, "[*, *]"),
    "doubling merges": lambda: chain_of_aliases(60, "{<<: [*, *]}"),
    "nested by aliases": lambda: chain_of_aliases(500, "[*]"),
    "nested": lambda: "[" * 5000 + "]" * 5000,
    "very deeply nested": lambda: "[" * 500_000 + "]" * 500_000,
    "containing itself": lambda: "&a [*a]",
    "many values": lambda: "[" + "a," * 510_000 + "]",
    "merge of a scalar": lambda: "{<<: x}",
    "too large": lambda: "x" * (9 * MEBIBYTE),
}
YAML_FILES = {
    "patch": (
        "patch-invalid",
        PATCH + "  - op: add\n    path: /y\n    value: {}\n",
        "kube export {} -n n -o - --patch input",
    ),
    "kubeconfig": (
        "configuration-invalid",
        "current-context: {}\n",
        "kube restore {} -n n --dry-run --kubeconfig input",
    ),
    "encryption": ("encryption-config-invalid", "resources: {}\n", "kube get {} cm -A --encryption-config input"),
    "serve": ("setting-invalid", "name: {}\n", "serve --config-file input"),
}


@pytest.mark.parametrize("value", YAML_VALUES)
@pytest.mark.parametrize("file", YAML_FILES)
def test_oversized_yaml_is_rejected_in_every_kind_of_file(tmp_path: Path, file: str, value: str) -> None:
    code, template, command = YAML_FILES[file]
    before, _, after = template.rpartition("{}")
    (tmp_path / "input").write_text(before + YAML_VALUES[value]() + after)
    outcome = measured(tmp_path, *command.format(snapshot(tmp_path)).split())
    assert f"code: {code}" in outcome.text
    assert re.search(
        "aliases|nested too|levels deep|nesting depth|recursive alias|larger than|`<<`|for merging", outcome.text
    )


@pytest.mark.parametrize(
    "content",
    [
        pytest.param(lambda: "current-context: [" + "[]," * 499_000 + "]", id="most values"),
        pytest.param(lambda: "current-context: [" + "a," * 4_000_000 + "]", id="largest file"),
        pytest.param(
            lambda: "current-context: " + aliased('"\U0001f600' + "\\0" * 8000 + '"', 1000), id="longest text"
        ),
        pytest.param(lambda: "current-context: 0x" + "f" * MEBIBYTE, id="long number"),
        pytest.param(lambda: "current-context: !!bool maybe", id="wrong tag"),
    ],
)
def test_a_kubeconfig_at_the_limits_is_rejected(tmp_path: Path, content: Callable[[], str]) -> None:
    (tmp_path / "input").write_text(content())
    outcome = measured(tmp_path, "kube", "restore", snapshot(tmp_path), "-n", "n", "--dry-run", "--kubeconfig", "input")
    assert "code: api-unreachable" in outcome.text or "code: configuration-invalid" in outcome.text


def operations(*listed: object) -> str:
    return json.dumps([{"target": {"kind": "ConfigMap"}, "patch": listed}], indent="\t")


PATCHES: dict[str, Callable[[], str]] = {
    "doubling copies": lambda: PATCH + "".join(f"  - {{op: copy, from: /x, path: /x/a{n}}}\n" for n in range(40)),
    "doubling patches": lambda: (
        PATCH + "".join(f"- {{target: {{}}, patch: [{{op: copy, from: /x, path: /x/a{n}}}]}}\n" for n in range(40))
    ),
    "copied text": lambda: operations(
        {"op": "add", "path": "/x", "value": "x" * 500_000},
        *({"op": "copy", "from": "/x", "path": f"/a{n}"} for n in range(5000)),
    ),
    "nested by moves": lambda: operations(
        {"op": "add", "path": "/x", "value": {}},
        *[
            {"op": "add", "path": "/y", "value": {}},
            {"op": "move", "from": "/x", "path": "/y/x"},
            {"op": "move", "from": "/y", "path": "/x"},
        ]
        * 2000,
    ),
    "nested JSON": lambda: '[{"target": {},\t"patch": {"x": ' + "[" * 5000 + "]" * 5000 + "}}]",
    "nested in a string": lambda: "- target: {}\n  patch: 'x: " + "[" * 5000 + "]" * 5000 + "'\n",
    "long path": lambda: operations({"op": "remove", "path": "/a" * 5000}),
    "nested pattern": lambda: f"- target: {{name: '{'(' * 5000}{')' * 5000}'}}\n  patch: {{x: 1}}\n",
    "many documents": lambda: "---\na: 1\n" * 100_000,
    "repeated file": lambda: "- {target: {}, path: other}\n" * 5000,
    "repeated string": lambda: (
        f"- &p {{target: {{}}, patch: 'x: {chain_of_aliases(12, '[*, *]')}'}}\n" + "- *p\n" * 5000
    ),
    "long name above many values": lambda: f"? {'k' * 500_000}\n: [{'a,' * 50_000}]\n",
    "most values": lambda: "[" + "[]," * 199_000 + "]",
}


@pytest.mark.parametrize("patch", PATCHES)
def test_a_patch_that_expands_is_rejected(tmp_path: Path, patch: str) -> None:
    (tmp_path / "input").write_text(PATCHES[patch]())
    (tmp_path / "other").write_text(f"x: {'x' * 1_000_000}\n")
    outcome = measured(tmp_path, "kube", "export", snapshot(tmp_path), "-n", "n", "-o", "-", "--patch", "input")
    assert "code: patch-invalid" in outcome.text


def test_a_patch_just_below_the_limits_is_applied(tmp_path: Path) -> None:
    copies = "".join(f"  - {{op: copy, from: /x, path: /x/a{n}}}\n" for n in range(17))
    (tmp_path / "input").write_text(f"{PATCH}{copies}  - {{op: add, path: /y, value: {'[' * 195}{']' * 195}}}\n")
    assert (
        measured(tmp_path, "kube", "export", snapshot(tmp_path), "-n", "n", "-o", "-", "--patch", "input").status == 0
    )


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        pytest.param(lambda: CONFIG_MAP + b',"a":[' + b"{}," * 20_000_000 + b"0]}", "too large", id="JSON values"),
        pytest.param(
            lambda: CONFIG_MAP + b',"a":' + b"[" * 400_000 + b"]" * 400_000 + b"}", "too deeply", id="JSON depth"
        ),
        pytest.param(
            lambda: CBOR_CONFIG_MAP + b"\x9a" + (60_000_000).to_bytes(4) + b"\xa0" * 60_000_000,
            "too large",
            id="CBOR values",
        ),
        pytest.param(lambda: CBOR_CONFIG_MAP + b"\x81" * MEBIBYTE + b"\0", "too deeply", id="CBOR depth"),
        pytest.param(
            lambda: b"apiVersion: v1\nkind: ConfigMap\na: [" + b"a," * 1_000_000 + b"]", "YAML", id="YAML values"
        ),
    ],
)
def test_an_oversized_object_is_reported(tmp_path: Path, value: Callable[[], bytes], reason: str) -> None:
    outcome = measured(tmp_path, "kube", "get", snapshot(tmp_path, value()), "cm", "c", "-n", "n", "-o", "json")
    assert ('"code": "object-unreadable"' in outcome.text, reason in outcome.text) == (True, True), outcome.text


@pytest.mark.parametrize(
    "content",
    [
        pytest.param(lambda: "# comment\n" * 5_000_000, id="large file"),
        pytest.param(lambda: "a." * 100_000 + "a = 1\n", id="long line"),
        pytest.param(lambda: "".join(f"k{n}.{'a.' * 30}a=1\n" for n in range(3600)), id="longest keys"),
        pytest.param(lambda: "a = " + "[\n" * 100_000, id="nested"),
        pytest.param(lambda: "".join(f"k{n}.{'a.' * 990}a = 1\n" for n in range(130)), id="dotted keys"),
    ],
)
def test_an_oversized_configuration_is_rejected(tmp_path: Path, content: Callable[[], str]) -> None:
    (tmp_path / "backstay.toml").write_text(content())
    assert "code: configuration-invalid" in measured(tmp_path, "list", "--config", "backstay.toml").text


def write_long_tar_header(file: Path, kind: bytes) -> None:
    header = tarfile.TarInfo("name")
    header.type = kind
    header.size = 1 << 30
    piece = gzip.compress(bytes(MEBIBYTE))
    file.write_bytes(gzip.compress(header.tobuf(tarfile.GNU_FORMAT)) + piece * 1024)


def write_many_directories(file: Path) -> None:
    directory = tarfile.TarInfo("directory")
    directory.type = tarfile.DIRTYPE
    file.write_bytes(gzip.compress(directory.tobuf() * 2048) * 1024)


def write_global_header(file: Path) -> None:
    with tarfile.open(file, "w:gz", pax_headers={f"k{n}": "" for n in range(100_000)}) as archive:
        for _ in range(10_000):
            archive.addfile(tarfile.TarInfo("empty"))


def write_long_zip_directory(file: Path) -> None:
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        archive.writestr("a", b"")
    data = content.getvalue()
    start = data.index(b"PK\1\2")
    end = data.index(b"PK\5\6")
    directory = data[start:end] * 3_000_000
    trailer = data[end : end + 12] + len(directory).to_bytes(4, "little") + data[end + 16 :]
    file.write_bytes(gzip.compress(data[:start] + directory + trailer, 1))


ARCHIVES: dict[str, Callable[[Path], None]] = {
    "long tar name": lambda file: write_long_tar_header(file, tarfile.GNUTYPE_LONGNAME),
    "long pax header": lambda file: write_long_tar_header(file, tarfile.XHDTYPE),
    "many directories": write_many_directories,
    "global pax header": write_global_header,
    "long zip directory": write_long_zip_directory,
}


@pytest.mark.parametrize("archive", ARCHIVES)
def test_the_list_of_files_in_an_archive_is_limited(tmp_path: Path, archive: str) -> None:
    ARCHIVES[archive](tmp_path / "input.gz")
    outcome = measured(tmp_path, "keys", "input.gz")
    assert "code: backup-unpackable" in outcome.text
    assert "its file index" in outcome.text or "its global header" in outcome.text
