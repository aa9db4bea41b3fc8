"""Checks that a repository trusts the signing key of this host."""

from backstay import errors
from backstay.backups.create.host_state import WriterState
from backstay.crypto.signatures import SigningKey
from backstay.errors.suggest import advice
from backstay.repository.repository import Repository


def trusted_key(repository: Repository, state: WriterState) -> SigningKey:
    """The key of this host. Raises `SigningKeyInvalid` or `WriterRevoked` if the repository does not trust it."""
    state.settle(repository)
    key = state.signing_key()
    writer = repository.trust.writer(key.public)
    if writer is None:
        raise errors.SigningKeyInvalid(
            "the repository does not trust the signing key of this host",
            where=str(state.directory),
            why=f"the key {key.public} is not among the valid keys of the repository",
            next_step=advice(
                "create a trusted key for this host: `backstay admit REPO --root-key KIT`, with the recovery kit as KIT"
            ),
        )
    if writer.revoked is not None:
        raise errors.WriterRevoked(
            f"the signing key of this host ({writer.label}) was revoked, so this host can no longer add backups",
            where=str(state.directory),
            why=f"the repository lists the key {key.public} as revoked",
            next_step=advice(
                "find out why the key was revoked; if this host is safe, create a new key: "
                "`backstay admit REPO --writer NEW_NAME --root-key KIT`, with the recovery kit as KIT"
            ),
        )
    return key
