"""Missing credentials and keys: the next step names what this user has to give, without any server."""

import os
import pwd
import socket
from pathlib import Path
from types import SimpleNamespace

import asyncssh
import pytest
from obstore.exceptions import BaseError, UnauthenticatedError

from backstay import errors
from backstay.blobs.azure import AZURE
from backstay.blobs.error_responses import Asked, ServiceCodes, refusal
from backstay.blobs.gcs import GCS
from backstay.blobs.s3.store import S3
from backstay.blobs.sftp.connection import SftpConnection, SftpOptions
from backstay.crypto.key_slots import AgeRecipient
from backstay.errors import BackstayError
from backstay.resolve import hints

ASKED = Asked("cannot write `a`", "s3://b/p", "b", "a", writing=True)
NO_ROLE = "error sending request for url (http://169.254.169.254/token)"


@pytest.mark.parametrize(
    ("service", "text", "why", "helps"),
    [
        (S3, "External AWS credential provider: NoCredentials: ~/.aws/credentials has no section [default]\n\nDebug source:",
         "no section [default]", "--preserve-env"),
        (GCS, NO_ROLE, "does not have an assigned role", "gcloud auth application-default login"),
        (AZURE, NO_ROLE, "does not have an assigned role", "AZURE_STORAGE_KEY"),
        (GCS, "Server returned non-2xx status code: 403 Forbidden: Provided scope(s) are not authorized", "", "storage-rw"),
        (S3, "Unable to extract metadata from headers: ETag Header missing from response", "web console", "endpoint"),
    ],
)  # fmt: skip
def test_without_credentials_the_variables_are_named(service: ServiceCodes, text: str, why: str, helps: str) -> None:
    kind = UnauthenticatedError if "NoCredentials" in text else BaseError
    error = refusal(kind(text), service, ASKED)
    assert why in error.why
    assert helps in error.next_step


@pytest.mark.slow
def test_ssh_names_the_key_with_a_passphrase_the_alias_and_the_missing_service(tmp_path: Path) -> None:
    key = tmp_path / "id_ed25519"
    asyncssh.generate_private_key("ssh-ed25519").write_private_key(key, passphrase="secret", rounds=50)
    connection = SftpConnection(SftpOptions("nas", "me", "/srv", tmp_path / "absent" / "known_hosts", keys=(key,)))
    assert connection._keys() == []
    for problem, helps in (
        (asyncssh.PermissionDenied("no"), "BACKSTAY_SFTP_KEY_PASSPHRASE"),
        (socket.gaierror(-2, "Name or service not known"), "~/.ssh/config"),
        (asyncssh.ChannelOpenError(1, "Session request failed"), "Subsystem sftp"),
        (asyncssh.ChannelOpenError(2, "SSH connection closed"), "check the address and the network"),
        (asyncssh.HostKeyNotVerifiable("no"), f"mkdir -p -m 700 {tmp_path}/absent && ssh-keyscan"),
    ):
        assert helps in connection._error(problem, "").next_step


def test_a_repository_asks_for_a_key_of_age() -> None:
    with pytest.raises(BackstayError) as raised:
        AgeRecipient("ssh-ed25519 AAAA me")
    assert "age-keygen -y" in raised.value.next_step
    assert raised.value.why == "this is an SSH key"


def test_the_key_of_the_user_who_called_sudo_and_a_missing_mount_are_found(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = tmp_path / ".local/state/backstay"
    (state / "1f").mkdir(parents=True)
    (state / "1f" / "signing.key").touch()
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(pwd, "getpwnam", lambda name: SimpleNamespace(pw_dir=str(tmp_path)))
    problem = errors.SigningKeyInvalid("this host has no key")
    hints.explain_signing_key(problem, "1f", str(tmp_path / "system"), {"SUDO_USER": "me"})
    assert f"--state-dir {state}" in problem.next_step

    monkeypatch.setattr(hints, "unmounted", lambda path: "/mnt/nas")
    problem = errors.RepositoryMissing("no repository")
    hints.explain_location(problem, "/mnt/nas/etcd", may_be_new=True)
    assert "mount /mnt/nas" in problem.next_step
    assert "init" not in problem.next_step


def test_an_ssh_key_for_a_repository_is_named(tmp_path: Path) -> None:
    key = tmp_path / "id"
    asyncssh.generate_private_key("ssh-ed25519").write_private_key(key)
    problem = errors.KeyUnavailable("cannot decrypt", why="no identity was given")
    tried = hints.TriedKeys(
        (str(key),), {}, None, is_given=True, has_passphrase=False, asks_services=False, has_read=False, has_asked=False
    )
    hints.explain_missing_key(problem, tried)
    assert "an SSH key was specified" in problem.why
