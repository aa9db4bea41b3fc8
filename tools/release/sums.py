"""SHA256SUMS of a release, and its signature, which OpenSSH verifies: every administrator has `ssh-keygen`.

    sha256sum --check --ignore-missing SHA256SUMS
    ssh-keygen -Y verify -f SIGNERS -I backstay -n file -s SHA256SUMS.sig < SHA256SUMS

SIGNERS has the public key in the format of `allowed_signers`. Users keep it from one release to the next.
"""

import hashlib
import subprocess
from pathlib import Path

SUMS = "SHA256SUMS"
SIGNERS = "SIGNERS"
SIGNER = "backstay"
_NAMESPACE = "file"


class NotSigned(Exception):
    """ssh-keygen refused; it has said why."""


def write_sums(directory: Path) -> None:
    """One line for each file in `directory`, as `sha256sum` writes it."""
    lines = []
    for path in sorted(directory.iterdir()):
        with path.open("rb") as file:
            lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {path.name}\n")
    (directory / SUMS).write_text("".join(lines))


def sign(directory: Path, key: Path) -> None:
    """Sign the sums. `key` is a private key of OpenSSH, or the public half of one that ssh-agent holds."""
    public = key if key.suffix == ".pub" else key.with_name(f"{key.name}.pub")
    if not public.is_file():
        raise NotSigned(f"{public} is missing: `ssh-keygen -y -f {key} > {public}` writes it")
    command = ["ssh-keygen", "-q", "-Y", "sign", "-f", str(key), "-n", _NAMESPACE, str(directory / SUMS)]
    if subprocess.run(command, check=False).returncode != 0:
        raise NotSigned(f"ssh-keygen did not sign with {key}")
    kind, data, *_ = public.read_text("utf-8").split()
    (directory / SIGNERS).write_text(f'{SIGNER} namespaces="{_NAMESPACE}" {kind} {data}\n')
