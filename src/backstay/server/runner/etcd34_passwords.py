"""Keep passwords secure when a data directory moves between etcd 3.4 and backstay.

etcd 3.4 writes plain-text passwords to its WAL. Later releases and backstay write a hash instead, which 3.4 ignores.

* From etcd 3.4 to backstay: the WAL contains `UserAdd{password: "wonderland"}`. When backstay opens the data directory,
  it hashes the password and writes the hash to the WAL.
* From backstay to etcd 3.4: the WAL contains `UserAdd{hashedPassword: "JDJh..."}`. etcd 3.4 would set an empty password
  and let anyone log in. To prevent this, the entry also contains an unguessable `password`, which later releases
  ignore.

On 3.4, the unguessable password would lock out the legitimate user too. When backstay shuts down, it therefore also
writes the hashes to the database file, where 3.4 can read them.
"""

import base64
import logging

from backstay.errors import BackstayError
from backstay.formats import requests, schema
from backstay.formats.data_directory import WAL
from backstay.formats.requests import Request, encode_request
from backstay.formats.schema import decode_user
from backstay.formats.wal.logged_requests import logged_requests
from backstay.store.apply import apply_request
from backstay.store.apply.permissions import ROOT
from backstay.store.durable import DurableStore
from backstay.store.durable.wal_replay import consistent_index, read_segments
from backstay.store.tokens import PasswordHashes

PASSWORD_LENGTH = 60
"""The length of the unguessable placeholder password. It must not exceed 72 bytes because bcrypt ignores the rest."""

_log = logging.getLogger(__name__)


def unguessable_password(hashed: str) -> str:
    """Return a dummy plain-text password for a WAL entry, because etcd 3.4 ignores the hash in the entry and would set
    an empty password. The dummy is a prefix of the hash, so it cannot be guessed without knowing the hash.
    """
    return hashed[:PASSWORD_LENGTH]


def hash_plain_passwords(store: DurableStore, passwords: PasswordHashes) -> None:
    """Hash the plain-text passwords in a WAL written by etcd 3.4, and persist the hashes. Call this before the server
    accepts clients.
    """
    users = store.state.access.users
    waiting = {name for name in store.state.access.unhashed if name in users and not users[name].password}
    if not waiting:
        return
    plain = {}
    for body in logged_requests(read_segments(store.member_directory / WAL, consistent_index(store.database)).entries):
        if isinstance(body, requests.UserAdd | requests.UserChangePassword) and body.password:
            plain[body.name] = body.password
    for name in sorted(waiting & plain.keys()):
        hashed = base64.b64encode(passwords.hash(plain[name])).decode()
        access = store.state.access
        login = (ROOT, access.revision) if access.enabled else ("", 0)
        body = requests.UserChangePassword(name, unguessable_password(hashed), hashed)
        request = Request(body, store.journal.last_index + 1, *login)
        if apply_request(store.state, request).refused is None:
            store.submit([encode_request(request)], _ignore)
            store.journal.append([])
    store.state.access.unhashed.clear()
    _log.info("hashed the plain-text passwords that etcd 3.4 had written to the WAL")


def has_passwords_only_in_log(store: DurableStore) -> bool:
    """Check whether any password has been set that is not yet in the database file."""
    bucket = store.database.bucket(schema.AUTH_USERS)
    stored = (
        {key.decode(errors="replace"): decode_user(value).password for key, value in bucket.items()} if bucket else {}
    )
    return any(user.password and stored.get(name) != user.password for name, user in store.state.access.users.items())


def _ignore(failure: BackstayError | None) -> None:
    """Do nothing, because the subsequent `append` call waits until the entry is durable."""
