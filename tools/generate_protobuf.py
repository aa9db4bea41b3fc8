"""Generate the modules of `backstay.etcd.pb` from the `.proto` files beside them.

Run by a developer after a change of a `.proto` file; the result is committed. It needs grpcio-tools, which has protoc:

    python -m venv VENV && VENV/bin/pip install grpcio-tools && VENV/bin/python tools/generate_protobuf.py [--check]

A module contains the description of its messages, from which `etcd/protobuf_loader.py` makes their classes; a `.pyi` file has their
types. `--check` writes nothing and exits with 1 when the committed code is not what the `.proto` files give.

Then run `python -m tools.request_classes`, which writes the requests of the log from these modules. The calls are a table of our
own (`etcd/messages/methods.py`).
"""

import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

PACKAGE_PATH = Path("backstay") / "etcd" / "pb"  # also the name of each file in protobuf's process-wide pool
LINE_BYTES = 60


def generate(proto_directory: Path, target: Path) -> list[str]:
    """Write `*_pb2.py` and `*_pb2.pyi` of every file of `proto_directory` into `target`; returns their names."""
    import grpc_tools
    from google.protobuf.descriptor_pb2 import FileDescriptorSet
    from grpc_tools import protoc

    well_known = Path(grpc_tools.__file__).parent / "_proto"
    with tempfile.TemporaryDirectory() as scratch:
        staged, built = Path(scratch) / "in", Path(scratch) / "out"
        (staged / PACKAGE_PATH).mkdir(parents=True)
        built.mkdir()
        sources = []
        for source in sorted(proto_directory.glob("*.proto")):
            shutil.copy(source, staged / PACKAGE_PATH / source.name)
            sources.append(str(PACKAGE_PATH / source.name))
        descriptions = built / "descriptions"
        status = protoc.main(
            [
                "protoc",
                f"-I{staged}",
                f"-I{well_known}",
                f"--pyi_out={built}",
                f"--descriptor_set_out={descriptions}",
                *sources,
            ]
        )
        if status != 0:
            raise SystemExit(f"protoc failed with status {status}")
        names = []
        for generated in sorted((built / PACKAGE_PATH).iterdir()):
            shutil.copy(generated, target / generated.name)
            names.append(generated.name)
        for file in FileDescriptorSet.FromString(descriptions.read_bytes()).file:
            for field in (field for message in file.message_type for field in message.field):
                field.ClearField("json_name")  # protobuf finds it itself
            name = f"{Path(file.name).stem}_pb2.py"
            needed = [f"{Path(other).stem}_pb2" for other in file.dependency]
            (target / name).write_text(module(file.name, needed, file.SerializeToString(deterministic=True)))
            names.append(name)
        return names


def module(source: str, needed: list[str], description: bytes) -> str:
    """The text of a module."""
    lines = [
        f'"""Generated from proto/{Path(source).name} by tools/generate_protobuf.py: do not edit."""',
        "",
        *(f"from backstay.etcd.pb import {name}  # its messages are used here" for name in needed),
        "from backstay.etcd.protobuf_loader import described",
        "",
        "DESCRIPTOR, __getattr__ = described(",
        "    __name__,",
        *(f"    {part}" for part in _parts(description)),
        ")",
        "",
    ]
    return "\n".join(lines)


def _parts(description: bytes) -> Iterator[str]:
    for start in range(0, len(description), LINE_BYTES):
        yield repr(description[start : start + LINE_BYTES])


def main(arguments: list[str]) -> int:
    """Generate or check; returns the exit status."""
    etcd = Path(__file__).resolve().parent.parent / "src" / "backstay" / "etcd"
    if "--check" not in arguments:
        generate(etcd / "proto", etcd / "pb")
        return 0
    with tempfile.TemporaryDirectory() as scratch:
        names = generate(etcd / "proto", Path(scratch))
        stale = [
            name
            for name in names
            if not (etcd / "pb" / name).is_file()
            or (etcd / "pb" / name).read_bytes() != (Path(scratch) / name).read_bytes()
        ]
    if stale:
        sys.stderr.write(f"not what the .proto files give: {', '.join(stale)}\n")
    return 1 if stale else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
