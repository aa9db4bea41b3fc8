"""Processes the embedded server's requests sequentially on a single thread.

    execute(body, identity)    validates a request, checks quota and permissions, applies it and returns the WAL entry
    put, get, update           fast paths for the most frequent requests
    tick()                     revokes expired leases and returns the WAL entries
    drop_history()             removes a batch of compacted records from the key index
    progress_notes()           returns progress notifications for watch streams

A rejected request is not applied and is not written to the WAL.
"""

import base64
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random
from typing import NamedTuple

from backstay.formats import hashkv, requests
from backstay.formats.hashkv import HashKV
from backstay.formats.membership import Member, member_id
from backstay.formats.mvcc import KeyValue, Record
from backstay.formats.raft import ConfChange, encode_conf_change
from backstay.formats.requests import AlarmAction, Message, Request, encode_request
from backstay.formats.schema import Alarm, AlarmType
from backstay.runtime.clock import Clock
from backstay.store import range_request, request_errors
from backstay.store.apply import apply_request, cluster
from backstay.store.apply.permissions import Login, check_permission
from backstay.store.apply.transactions import run_txn
from backstay.store.engine.log_entries import LogEntries, encode_update
from backstay.store.engine.options import EngineOptions, RequestResult
from backstay.store.engine.permissions import check_attached, check_rights, require_administrator, require_identity
from backstay.store.engine.validation import changes_nothing, check_shape, is_read_only, refuse_writes
from backstay.store.hashkv import plan_hash_kv
from backstay.store.lessor import Lessor
from backstay.store.membership_entry import MembershipEntry
from backstay.store.quota import PUT_OVERHEAD, cost, effective_quota
from backstay.store.range_cache import RepeatedLists
from backstay.store.read_view import ReadBudget
from backstay.store.request_errors import Refused
from backstay.store.responses import LeaseAnswer, RangeAnswer, TxnAnswer
from backstay.store.state import StoreState
from backstay.store.tokens import NoTokens, PasswordHashes, TokenProvider
from backstay.store.watch import Created, WatchHub, WatchSpec, WatchStream
from backstay.store.watch.hub import Delivery
from backstay.store.write_transaction import WriteBatch
from backstay.text.values import LeaseId, Revision

NOBODY = Login("", 0)


class RemainingLease(NamedTuple):
    """The remaining and granted TTL of a lease, in seconds. `ttl` is -1 if the lease does not exist."""

    ttl: int
    granted_ttl: int = 0
    keys: tuple[bytes, ...] = ()


class Engine:
    """The engine that executes the embedded server's requests. The caller must keep `size`, the database size, up to
    date so that the quota can be enforced.
    """

    def __init__(
        self,
        state: StoreState,
        clock: Clock,
        random: Random,
        options: EngineOptions,
        *,
        tokens: TokenProvider | None = None,
        passwords: PasswordHashes | None = None,
    ) -> None:
        self.state = state
        self.options = options
        self.size = 0
        self.hub = WatchHub(state)
        self.before_compaction: Callable[[int], None] = lambda _: None
        """A callback that receives the target revision just before a compaction is applied. It lets the server finish
        reading any range results and watch events that the compaction would remove.
        """
        self.tokens = tokens or NoTokens()
        self.passwords = passwords
        self._clock = clock
        self._random = random
        self._lessor = Lessor(clock, state.leases.granted.values(), extension=self.options.election_timeout)
        self._lists = RepeatedLists(state)
        self._quota = effective_quota(self.options.quota_bytes)
        # As in etcd, request IDs start with the low 16 bits of the member ID. The embedded server only requires them to
        # be unique and non-zero.
        self._entries = LogEntries((self.options.member_id & 0xFFFF) << 48 | random.getrandbits(40) << 8 | 1 << 47)
        self._compacting: Iterator[None] | None = None
        # Resume a compaction that the previous process did not finish.
        if state.scheduled_compaction != state.finished_compaction and not options.read_only:
            self._compacting = state.compact_in_steps(options.compaction_step_keys)
        self._next_scan = clock.monotonic()
        self._raised: list[bytes] = []

    @property
    def quota(self) -> int:
        """The storage quota in bytes, or 0 if there is no quota."""
        return self._quota

    # Requests.

    def execute(
        self, body: Message, identity: Login = NOBODY, encoded: bytes | None = None, budget: ReadBudget | None = None
    ) -> RequestResult:
        """Execute a request, or raise `Refused` if it is rejected. A rejected request can activate an alarm, in which
        case the caller must fetch the alarm's WAL entry with `take_raised`.

        `encoded` is a transaction's protobuf encoding, if the caller already has it. `budget` limits the number of keys
        that are read immediately; larger ranges may be read later.
        """
        if self.options.read_only:
            refuse_writes(body)
        self._check_quota(body)
        check_shape(body, self.options.max_operations)
        if isinstance(body, requests.Range):
            check_permission(self.state, identity, body)
            answer = WriteBatch(self.state, budget).read_range(body)
            return RequestResult(answer.revision, answer)
        if isinstance(body, requests.Txn) and is_read_only(body):
            check_permission(self.state, identity, body)
            return RequestResult(self.state.revision, run_txn(self.state, body, WriteBatch(self.state, budget)))
        check_rights(self.state, identity, body)
        body = completed(body, self.state, self._random, self.passwords)
        request = Request(body, self._entries.take_number(), identity.username, identity.auth_revision)
        entry = None
        if not changes_nothing(body):
            is_short = encoded is not None and identity is NOBODY
            entry = self._entries.txn(encoded or b"") if is_short else encode_request(request)
            if len(entry) > self.options.max_request_bytes:
                raise Refused(request_errors.REQUEST_TOO_LARGE)
        if isinstance(body, requests.Compaction):
            self.hub.wake_resting()
            if self.state.compact_revision < body.revision <= self.state.revision:
                self.before_compaction(body.revision)
        applied = apply_request(self.state, request, budget)
        if applied.refused is not None:
            raise Refused(applied.refused)
        if entry is not None and applied.sealed is not None:
            entry = encode_request(replace(request, body=applied.sealed))
        self._notify(body, applied.answer if isinstance(applied.answer, LeaseAnswer) else None, applied.records)
        return RequestResult(self.state.revision, applied.answer, entry)

    def new_learner(self, peer_urls: tuple[str, ...]) -> Member:
        """Return a new learner member whose ID is derived from its peer URLs and the current time."""
        identifier = member_id(peer_urls, "", int(self._clock.now().timestamp()))
        return Member(identifier, peer_urls, is_learner=True)

    def change_membership(self, change: ConfChange) -> MembershipEntry:
        """Apply a membership change and return its WAL entry. Data is not replicated to new members. Raises `Refused`
        if the change is rejected. The caller is responsible for checking permissions.
        """
        if self.options.read_only:
            raise Refused(request_errors.READ_ONLY)
        cluster.change_membership(self.state.cluster, change)
        return MembershipEntry(encode_conf_change(change))

    def put(self, key: bytes, value: bytes) -> tuple[Revision, bytes]:
        """Execute an unauthenticated put with no lease or options, and return the new revision and the WAL entry.
        Raises `Refused` if the request is rejected.
        """
        state = self.state
        if not self._is_plain(key, len(key) + len(value)):
            outcome = self.execute(requests.Put(key, value))
            assert outcome.entry is not None
            return outcome.revision, outcome.entry
        value = state.sealing.seal(key, value) if state.sealing is not None else value
        before = state.read(key)
        item = state.put_over(before, key, value)
        self.hub.publish_put(item, before)
        return state.revision, self._entries.put(key, value)

    def get(self, key: bytes) -> tuple[Revision, KeyValue | None]:
        """Read a single key at the latest revision for an unauthenticated caller. Raises `Refused` if the request is rejected."""
        if not key or self.state.access.enabled:
            answer = self.execute(requests.Range(key)).answer
            assert isinstance(answer, RangeAnswer)
            return answer.revision, answer.items[0] if answer.items else None
        item = self.state.read(key)
        return self.state.revision, self.state.opened(item) if item is not None else None

    def page(self, asked: requests.Range, identity: Login = NOBODY) -> tuple[Revision, bytes, bool, int]:
        """Validate and authorise a range request, then return the encoded result as `store.range_request.read_encoded`
        does. Raises `Refused` if the request is rejected.
        """
        check_shape(asked, self.options.max_operations)
        check_permission(self.state, identity, asked)
        return self._lists.read(asked)

    def update(
        self, key: bytes, mod_revision: int, value: bytes, encoded: bytes = b""
    ) -> tuple[bool, Revision, KeyValue | None, bytes | None]:
        """Execute the compare-and-swap transaction that Kubernetes uses for updates: put the key if its mod revision
        equals `mod_revision`, otherwise read it.

        Returns whether the put succeeded, the current revision, the record that was read if the comparison failed, and
        the WAL entry. Callers that already have the transaction's protobuf encoding can pass it as `encoded`. Raises
        `Refused` if the request is rejected.
        """
        state = self.state
        if not self._is_plain(key, len(key) + len(value)):
            return self._update_slowly(key, mod_revision, value)
        before = state.read(key)
        if (before.mod_revision if before is not None else 0) != mod_revision:
            return False, state.revision, state.opened(before) if before is not None else None, None
        value = state.sealing.seal(key, value) if state.sealing is not None else value
        item = state.put_over(before, key, value)
        self.hub.publish_put(item, before)
        if state.sealing is not None:
            return True, state.revision, None, self._entries.put(key, value)
        return True, state.revision, None, self._entries.txn(encoded or encode_update(key, mod_revision, value))

    def _is_plain(self, key: bytes, size: int) -> bool:
        """Check whether a put can take the fast path and skip the checks in `execute`."""
        state = self.state
        return bool(
            key
            and not self.options.read_only
            and not state.access.enabled
            and not state.alarms
            and not state.leases.is_attached(key)
            and size <= self.options.max_request_bytes >> 1
            and (not self._quota or self.size + size + PUT_OVERHEAD < self._quota)
        )

    def _update_slowly(
        self, key: bytes, mod_revision: int, value: bytes
    ) -> tuple[bool, Revision, KeyValue | None, bytes | None]:
        condition = requests.Compare(target=requests.CompareTarget.MOD, key=key, mod_revision=mod_revision)
        put, read = requests.Operation(put=requests.Put(key, value)), requests.Operation(range=requests.Range(key))
        outcome = self.execute(requests.Txn((condition,), (put,), (read,)))
        assert isinstance(outcome.answer, TxnAnswer)
        (first,) = outcome.answer.answers
        item = first.items[0] if isinstance(first, RangeAnswer) and first.items else None
        return outcome.answer.succeeded, outcome.revision, item, outcome.entry

    def take_raised(self) -> list[bytes]:
        """Return and clear the WAL entries that the engine has generated as a side effect of requests.

        Such an entry is generated when a rejected request activates an alarm, or when a renewal resets a lease's stored
        TTL. The caller must append these entries to the WAL like any others.
        """
        raised, self._raised = self._raised, []
        return raised

    # Leases.

    def keep_alive(self, lease: LeaseId, identity: Login = NOBODY, delay: float = 0.0) -> int:
        """Renew a lease and return its TTL, or 0 if the lease has expired or does not exist. Raises `Refused` if the
        caller is not authorised. A renewal can produce a WAL entry, so call `take_raised` afterwards.

        `delay` is the number of seconds that the request may have been queued. The renewal succeeds if the lease was
        still valid that long ago.
        """
        granted = self.state.leases.granted.get(lease)
        check_attached(self.state, identity, lease, writes=True)
        if granted is None or self._lessor.remaining(lease) + delay <= 0:
            return 0
        self._lessor.start(granted)
        if granted.remaining_ttl and not self.options.read_only:
            self._forget_remaining(granted.id)
        return granted.ttl

    def _forget_remaining(self, lease: LeaseId) -> None:
        """Clear the remaining TTL that etcd checkpointed for a lease, because the lease has been renewed."""
        request = Request(requests.LeaseCheckpoint((requests.RemainingTime(lease, 0),)), self._entries.take_number())
        apply_request(self.state, request)
        # Before cluster version 3.6, the remaining TTL is not persisted, so the request has no effect and does not need
        # a WAL entry.
        if not self.state.leases.granted[lease].remaining_ttl:
            self._raised.append(encode_request(request))

    def time_to_live(self, lease: LeaseId, identity: Login = NOBODY, *, keys: bool = False) -> RemainingLease:
        """Return the remaining TTL of a lease and, if `keys` is true, its attached keys. Raises `Refused` if the caller
        is not authorised.
        """
        require_identity(self.state, identity)
        if keys:
            check_attached(self.state, identity, lease, writes=False)
        granted = self.state.leases.granted.get(lease)
        if granted is None:
            return RemainingLease(-1)
        attached = tuple(self.state.leases.keys(lease)) if keys else ()
        return RemainingLease(int(self._lessor.remaining(lease)), granted.ttl, attached)

    def leases(self, identity: Login = NOBODY) -> list[LeaseId]:
        """Return all lease IDs in order of expiry. Raises `Refused` if the caller is not authorised."""
        require_identity(self.state, identity)
        for lease in self.state.leases.granted:
            check_attached(self.state, identity, lease, writes=False)
        return self._lessor.by_expiry()

    # Authentication.

    def identify(self, token: str | None, common_name: str | None = None) -> Login:
        """Return the user identified by a token or by a client certificate's common name. Raises `Refused` if the token
        is invalid.
        """
        if not self.state.access.enabled:
            return NOBODY
        revision = self.state.access.revision
        if token is not None:
            found = self.tokens.identify(token, revision)
            if found is None:
                raise Refused(request_errors.INVALID_TOKEN)
            return found
        return NOBODY if common_name is None else Login(common_name, revision)

    def password_hash(self, username: str) -> bytes:
        """Return a user's stored password hash. Callers verify the password on another thread because the comparison is
        slow. Raises `Refused` if the user cannot log in with a password.
        """
        if not self.state.access.enabled:
            raise Refused(request_errors.AUTH_NOT_ENABLED)
        user = self.state.access.users.get(username)
        if user is None:
            raise Refused(request_errors.AUTH_FAILED)
        if user.no_password:
            raise Refused(request_errors.NO_PASSWORD_USER)
        return user.password

    def log_in(self, username: str, checked: bytes) -> str:
        """Issue a token for a user whose password has been verified against the hash `checked`. Raises `Refused` if the
        password has changed in the meantime.
        """
        if self.password_hash(username) != checked:
            raise Refused(request_errors.AUTH_FAILED)
        return self.tokens.issue(username, self.state.access.revision, self.state.consistent_index)

    # Watches.

    def watch(self, stream: WatchStream, spec: WatchSpec, identity: Login = NOBODY) -> Created:
        """Create a watcher. As in etcd, a rejection is reported in the response instead of being raised as an error."""
        if spec.start_revision < 0:
            return Created(-1, self.state.revision, request_errors.COMPACTED.text)
        wanted = requests.Range(spec.key or b"\0", spec.range_end)
        try:
            check_permission(self.state, identity, wanted)
        except Refused as refused:
            code, text = refused.refusal
            return Created(-1, self.state.revision, f"rpc error: code = {code} desc = {text}")
        return self.hub.create(stream, spec)

    # Maintenance.

    def hash_kv(self, at: int, identity: Login = NOBODY) -> HashKV:
        """Compute the HashKV of the entire keyspace at revision `at`, where 0 means the latest revision. Raises
        `Refused` if the request is rejected.
        """
        return self.plan_hash_kv(at, identity)()

    def plan_hash_kv(self, at: int, identity: Login = NOBODY) -> Callable[[], HashKV]:
        """Capture the current data, and return a function that computes its HashKV on any thread. Raises `Refused`
        immediately if the caller is not authorised or the revision is unavailable.
        """
        require_administrator(self.state, identity)
        compacted = self.state.compact_revision
        if at < 0:
            return lambda: HashKV(hashkv.EMPTY_HASH, Revision(at), compacted)
        if at:
            range_request.check_revision(self.state, at)
        revision = Revision(at) if at else self.state.revision
        return plan_hash_kv(self.state, revision, compacted)

    @property
    def is_dropping_history(self) -> bool:
        """Whether a compaction is still in progress, in which case `drop_history` has more records to remove."""
        return self._compacting is not None

    def drop_history(self) -> None:
        """Remove the next batch of compacted records from the key index. The periodic `tick` also calls this method, so
        calling it directly only speeds up the removal.
        """
        if self._compacting is not None:
            if next(self._compacting, True) is None:
                self.hub.forget_backlogs()
            else:
                self._compacting = None

    def tick(self, delay: float = 0.0) -> list[bytes]:
        """Revoke expired leases and return the resulting WAL entries. Call this about every 100 ms. `delay` has the
        same meaning as in `keep_alive`.
        """
        self.drop_history()
        now = self._clock.monotonic()
        if now < self._next_scan or self.options.read_only:
            return []
        self._next_scan = now + self.options.lease_scan_interval
        return [entry for lease in self._lessor.due(delay) if (entry := self._expire(lease))]

    def progress_notes(self) -> list[Delivery]:
        """Return the watch progress notifications that are due. The caller must send all events from `hub.collect`
        before these notifications.
        """
        now = self._clock.monotonic()
        notes: list[Delivery] = []
        for stream in self.hub.streams:
            if now >= stream.next_notes:
                if stream.next_notes:
                    notes += self.hub.progress_notes(stream)
                # Schedule the next notification relative to the due time so that late ticks do not lengthen the
                # interval.
                interval = self.options.progress_interval * (1 + self._random.random() / 10)
                stream.next_notes = max((stream.next_notes or now) + interval, now + interval / 2)
        return notes

    def _expire(self, lease: LeaseId) -> bytes | None:
        """Revoke an expired lease. This fails while a CORRUPT alarm is active, in which case the next scan retries."""
        body = requests.LeaseRevoke(lease)
        enabled = self.state.access.enabled
        identity = Login("root", self.state.access.revision) if enabled else NOBODY
        request = Request(body, self._entries.take_number(), *identity)
        applied = apply_request(self.state, request)
        if applied.refused is not None:
            return None
        self._notify(body, None, applied.records)
        return encode_request(request)

    def _check_quota(self, body: Message) -> None:
        needed = cost(body) if self._quota else 0
        if not needed or self.size + needed < self._quota:
            return
        alarm = Alarm(self.options.member_id, AlarmType.NOSPACE)
        if alarm not in self.state.alarms:
            raising = requests.Alarm(AlarmAction.ACTIVATE, alarm.member_id, alarm.kind)
            request = Request(raising, self._entries.take_number())
            apply_request(self.state, request)
            self._raised.append(encode_request(request))
        raise Refused(request_errors.NO_SPACE)

    def _notify(self, body: Message, lease: LeaseAnswer | None, records: tuple[Record, ...]) -> None:
        """Notify watchers and update lease timers and auth tokens after a request has been applied."""
        if records:
            self.hub.publish(records)
        if lease is not None:
            self._lessor.start(lease.lease)
        elif isinstance(body, requests.LeaseRevoke):
            self._lessor.stop(LeaseId(body.id))
        elif isinstance(body, requests.Compaction):
            self._compacting = self.state.compact_in_steps(self.options.compaction_step_keys)
        elif isinstance(body, requests.UserDelete | requests.UserChangePassword):
            self.tokens.forget_user(body.name)
        elif isinstance(body, requests.AuthDisable):
            self.tokens.forget_all()


# --- lease ids and password hashes ---
#
# New lease IDs and password hashes are filled in before a request is applied and written to the WAL.


def completed(body: Message, state: StoreState, random: Random, passwords: PasswordHashes | None) -> Message:
    """Return the request with the fields that the server has to generate. A lease grant without an ID gets a random ID,
    and a password that still needs hashing is hashed if `passwords` is given.
    """
    if isinstance(body, requests.LeaseGrant) and not body.id:
        lease = 0
        while not lease or lease in state.leases.granted:
            lease = random.getrandbits(63)
        return replace(body, id=lease)
    if isinstance(body, requests.UserAdd | requests.UserChangePassword) and not body.hashed_password:
        no_password = isinstance(body, requests.UserAdd) and body.options is not None and body.options.no_password
        if not no_password and passwords is not None:
            hashed = base64.b64encode(passwords.hash(body.password)).decode()
            return replace(body, password="", hashed_password=hashed)
    return body
