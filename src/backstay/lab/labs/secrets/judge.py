"""Success conditions for the `secrets` lab: no plain-text password remains in etcd's current values, revision history
or database file.

Each condition is a function that returns an empty string if it is met, otherwise a short diagnosis.
"""

import base64
from pathlib import Path

from backstay.errors import BackstayError
from backstay.kube.encryption import read_configuration
from backstay.kube.envelope import ENCRYPTED_MAGIC
from backstay.lab.cluster.restore_check import why_no_etcd
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, Unsolvable, once
from backstay.lab.labs.secrets.state import KEYS, PASSWORDS

_FLAG = "--encryption-provider-config="


def answer(scene: Scene, word: str) -> str:
    """Check the learner's answer against the plain-text password stored in etcd. Returns a hint if the answer is wrong,
    otherwise an empty string.
    """
    if word.encode() == PASSWORDS[0]:
        return ""
    if word == base64.b64encode(PASSWORDS[0]).decode():
        return (
            "That is the base64-encoded value shown in the YAML. To see the plain-text password that etcd stores, "
            "run:  ctl get /registry/secrets/default/db-password"
        )
    return "Look at the value in etcd:  ctl get /registry/secrets/default/db-password"


@once
def why_not_sealed(scene: Scene) -> str:
    """Check that the API server encrypts new Secrets, and that every stored Secret is encrypted and contains a lab
    password once decrypted. Returns a diagnosis, or an empty string if the check passes.
    """
    if scene.running("etcd") is None:
        return why_no_etcd(scene)
    with scene.client() as client:
        items = [item for page in client.kv.range_pages(b"/registry/secrets/") for item in page.items]
    configuration = _configuration(scene)
    plain = [item.key.decode() for item in items if not item.value.startswith(ENCRYPTED_MAGIC)]
    if len(items) < len(KEYS):
        raise Unsolvable(f"{len(KEYS) - len(items)} of {len(KEYS)} Secrets have been deleted")
    if configuration is None:
        return (
            f"{len(plain)} of {len(items)} Secrets are unencrypted, and the API server is running without "
            f"{_FLAG[:-1]}. Encryption is performed by the API server, not by etcd"
        )
    try:
        decryption = read_configuration(configuration.read_text("utf-8"), configuration.name)
    except (BackstayError, OSError) as problem:
        return f"the API server's encryption configuration cannot be used: {problem}"
    first = next(iter(decryption.providers("secrets")), None)
    if first is None or not first.prefix:
        return (
            "`identity` is the first provider for secrets, so new Secrets are still unencrypted; the first provider "
            "is used for writes"
        )
    if plain:
        return (
            f"{len(plain)} of {len(items)} Secrets are unencrypted: a new configuration does not change stored "
            "objects, so you must rewrite them"
        )
    for item in items:
        opened = decryption.open(item.key, "secrets", item.value)
        if not isinstance(opened, bytes):
            return f"{item.key.decode()} cannot be decrypted with the API server's keys: {opened}"
        if not any(_has(opened, password) for password in PASSWORDS):
            return f"{item.key.decode()} can be decrypted, but its content has changed"
    return ""


@once
def why_past_remains(scene: Scene) -> str:
    """Return a diagnosis if an unencrypted Secret is still readable at an older revision, otherwise an empty string."""
    if why_not_sealed(scene):
        return "encrypt the current values first"
    with scene.client() as client:
        for key, revision in zip(KEYS, scene.truth["revisions"], strict=True):
            try:
                found = client.kv.get(key.encode(), revision=revision)
            except BackstayError:
                continue  # The revision has been compacted.
            if found is not None and not found.value.startswith(ENCRYPTED_MAGIC):
                return (
                    f"the unencrypted value of {key} is still readable at revision {revision}; compact the history to "
                    "remove it"
                )
    return ""


def file_leaks_no_secret(scene: Scene) -> str:
    """Check that etcd's database file does not contain any of the passwords."""
    directory = scene.etcd_directory
    if why_past_remains(scene) or directory is None:
        return "remove the older revisions first"
    content = (directory / "member/snap/db").read_bytes()
    if any(_has(content, password) for password in PASSWORDS):
        return (
            "`strings` still finds a password in member/snap/db, because compacted data stays in the file until the "
            "file is rewritten"
        )
    return ""


def key_is_elsewhere(scene: Scene) -> str:
    """Check that the encryption key is not stored in the backup directory."""
    path = _configuration(scene)
    if path is not None and path.is_relative_to(scene.path("backup")):
        return (
            "the encryption key is stored with the backups, so an attacker who steals the backups can also decrypt them"
        )
    return ""


def _configuration(scene: Scene) -> Path | None:
    """Return the path of the running API server's encryption configuration, or None if it has none."""
    container = scene.running("kube-apiserver")
    words = [word for word in container.command if word.startswith(_FLAG)] if container is not None else []
    return Path(words[-1].removeprefix(_FLAG)) if words else None


def _has(content: bytes, password: bytes) -> bool:
    return password in content or base64.b64encode(password) in content


FACTS = (
    Fact("every Secret in etcd is encrypted and can be decrypted with the API server's key", why_not_sealed),
    Fact("no older revision contains an unencrypted Secret", why_past_remains),
    Fact("etcd's database file does not contain any passwords", file_leaks_no_secret),
    Fact(
        "the API server is ready",
        lambda scene: "" if scene.api_server_status() == 200 else "it is not responding yet",
        is_kept=True,
    ),
    Fact("the encryption key is not stored with the backups", key_is_elsewhere, is_kept=True),
)
