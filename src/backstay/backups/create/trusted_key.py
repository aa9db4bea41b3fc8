"""Check that a repository trusts this host's signing key."""

from backstay import errors
from backstay.backups.create.host_state import WriterState
from backstay.crypto.signatures import SigningKey
from backstay.errors.suggest import advice
from backstay.repository.repository import Repository


def trusted_key(repository: Repository, state: WriterState) -> SigningKey:
    """Return this host's signing key. Raises `SigningKeyInvalid` or `WriterRevoked` if the repository does not trust it."""
    state.settle(repository)
    key = state.signing_key()
    writer = repository.trust.writer(key.public)
    if writer is None:
        raise errors.SigningKeyInvalid(
            "the repository does not trust this host's signing key",
            where=str(state.directory),
            why=f"key {key.public} is not one of the repository's trusted keys",
            next_step=advice(
                "create a trusted key for this host with `backstay admit REPO --root-key KIT`, where KIT is the recovery kit"
            ),
        )
    if writer.revoked is not None:
        raise errors.WriterRevoked(
            f"this host ({writer.label}) can no longer add backups because its signing key was revoked",
            where=str(state.directory),
            why=f"the repository lists the key {key.public} as revoked",
            next_step=advice(
                "find out why the key was revoked; if this host is not compromised, create a new key with `backstay "
                "admit REPO --writer NEW_NAME --root-key KIT`, where KIT is the recovery kit"
            ),
        )
    return key
