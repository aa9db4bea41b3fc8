"""Keeps passwords safe when a data directory moves between etcd 3.4 and backstay.

etcd 3.4 writes plain passwords into its log. Newer releases, and backstay, write a hash, which 3.4 ignores.

    UserAdd{password: "wonderland"}       from 3.4: when backstay opens the store, it hashes the password, and journals the hash
    UserAdd{hashedPassword: "JDJh..."}    from backstay: 3.4 would set an empty password, so that anybody could log in. So the entry
                                          also has a `password` that nobody can guess. Newer releases ignore it

With only this entry, nobody could log in as the user on 3.4, not even the user. So when backstay stops, it also writes the hashes
into the database file, where 3.4 can read them.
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
"""The length of an unguessable password. It must not exceed 72 bytes, because bcrypt ignores all later bytes."""

_log = logging.getLogger(__name__)


def unguessable_password(hashed: str) -> str:
    """The `password` for etcd 3.4 in an entry. It is a part of the hash, so only somebody who knows the hash can know it."""
    return hashed[:PASSWORD_LENGTH]


def hash_plain_passwords(store: DurableStore, passwords: PasswordHashes) -> None:
    """Hash the plain passwords in a log of etcd 3.4, and store the hashes durably. Call this before the server accepts clients."""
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
    """Whether a password was set that the database file does not contain yet."""
    bucket = store.database.bucket(schema.AUTH_USERS)
    stored = (
        {key.decode(errors="replace"): decode_user(value).password for key, value in bucket.items()} if bucket else {}
    )
    return any(user.password and stored.get(name) != user.password for name, user in store.state.access.users.items())


def _ignore(failure: BackstayError | None) -> None:
    """Do nothing: the next call, `append`, waits until the entry is durable."""
