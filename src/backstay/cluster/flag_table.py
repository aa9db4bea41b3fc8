"""Tables of etcd's flags, covering the differences between releases and the valid values.

The tables were built by starting etcd 3.4.23, 3.5.35, 3.6.16 and 3.7.3 with the flags of all four releases. etcd exits
immediately on an unknown flag, but ignores unknown `ETCD_` environment variables and unknown entries in its
configuration file. All functions are pure.
"""

from collections.abc import Iterable, Iterator, Mapping

from backstay.server.settings import FLAGS, FlagType

Minor = tuple[int, int]

REMOVED: Mapping[Minor, frozenset[str]] = {
    (3, 5): frozenset({"debug", "log-package-levels", "experimental-backend-bbolt-freelist-type"}),
    (3, 6): frozenset(
        {
            "enable-v2",
            "experimental-enable-v2v3",
            "proxy",
            "proxy-dial-timeout",
            "proxy-failure-wait",
            "proxy-read-timeout",
            "proxy-refresh-interval",
            "proxy-write-timeout",
        }
    ),
    (3, 7): frozenset({"discovery", "discovery-proxy"}),
    (3, 8): frozenset({"max-snapshots", "v2-deprecation"}),
}
"""Removed flags, keyed by the first release that does not have them. etcd 3.7 also removed all flags that start with
`experimental-`.
"""

ADDED: Mapping[Minor, frozenset[str]] = {
    (3, 5): frozenset(
        {
            "backend-bbolt-freelist-type",
            "client-cert-file",
            "client-key-file",
            "enable-log-rotation",
            "log-rotation-config-json",
            "peer-client-cert-file",
            "peer-client-key-file",
            "raft-read-timeout",
            "raft-write-timeout",
            "self-signed-cert-validity",
            "socket-reuse-address",
            "socket-reuse-port",
            "v2-deprecation",
        }
    ),
    (3, 6): frozenset(
        {
            "bootstrap-defrag-threshold-megabytes",
            "compact-hash-check-time",
            "compaction-batch-limit",
            "compaction-sleep-interval",
            "corrupt-check-time",
            "discovery-endpoints",
            "discovery-token",
            "distributed-tracing-address",
            "downgrade-check-time",
            "enable-distributed-tracing",
            "feature-gates",
            "log-format",
            "max-learners",
            "memory-mlock",
            "peer-skip-client-san-verification",
            "snapshot-catchup-entries",
            "warning-apply-duration",
            "warning-unary-request-duration",
            "watch-progress-notify-interval",
        }
    ),
}
"""Added flags, keyed by the release that introduced them."""

RENAMED: Mapping[str, str] = {
    "debug": "--log-level=debug",
    "experimental-initial-corrupt-check": "--feature-gates=InitialCorruptCheck=true",
    "experimental-compact-hash-check-enabled": "--feature-gates=CompactHashCheck=true",
    "experimental-txn-mode-write-with-shared-buffer": "--feature-gates=TxnModeWriteWithSharedBuffer=true",
    "experimental-stop-grpc-service-on-defrag": "--feature-gates=StopGRPCServiceOnDefrag=true",
    "experimental-enable-lease-checkpoint": "--feature-gates=LeaseCheckpoint=true",
    "experimental-enable-lease-checkpoint-persist": "--feature-gates=LeaseCheckpointPersist=true",
    "discovery": "--discovery-token with --discovery-endpoints",
}
_EXPERIMENTAL = "experimental-"

NUMBERS = frozenset(name for name, flag in FLAGS.items() if flag.kind in (FlagType.NUMBER, FlagType.SIGNED))

CIPHER_SUITES = frozenset(
    f"TLS_{name}"
    for name in (
        "RSA_WITH_RC4_128_SHA",
        "RSA_WITH_3DES_EDE_CBC_SHA",
        "RSA_WITH_AES_128_CBC_SHA",
        "RSA_WITH_AES_256_CBC_SHA",
        "RSA_WITH_AES_128_CBC_SHA256",
        "RSA_WITH_AES_128_GCM_SHA256",
        "RSA_WITH_AES_256_GCM_SHA384",
        "AES_128_GCM_SHA256",
        "AES_256_GCM_SHA384",
        "CHACHA20_POLY1305_SHA256",
        *(
            f"ECDHE_{kind}_WITH_{cipher}"
            for kind in ("RSA", "ECDSA")
            for cipher in (
                "RC4_128_SHA",
                "3DES_EDE_CBC_SHA",
                "AES_128_CBC_SHA",
                "AES_256_CBC_SHA",
                "AES_128_CBC_SHA256",
                "AES_128_GCM_SHA256",
                "AES_256_GCM_SHA384",
                "CHACHA20_POLY1305",
                "CHACHA20_POLY1305_SHA256",
            )
        ),
    )
)


def minor_of(release: str) -> Minor | None:
    """Return the major and minor numbers of a version, such as (3, 6) for `3.6.16`, or None if the text is not a version."""
    parts = release.removeprefix("v").split(".")[:2]
    return (int(parts[0]), int(parts[1])) if len(parts) == 2 and all(part.isdigit() for part in parts) else None


def missing_in(release: str, typed: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield a (flag, reason) pair for each flag in `typed` that this etcd release does not support, either because the
    flag has been removed or because it was added in a later release.
    """
    minor = minor_of(release)
    if minor is None:
        return
    for name in sorted(typed):
        if (gone := _removed_in(name)) is not None and minor >= gone:
            yield name, f"it was removed in {gone[0]}.{gone[1]}{_instead(name)}"
        since = next((first for first, names in ADDED.items() if name in names), None)
        if since is not None and minor < since:
            yield name, f"it was added in {since[0]}.{since[1]}"


def _removed_in(name: str) -> Minor | None:
    found = next((first for first, names in REMOVED.items() if name in names), None)
    return found or ((3, 7) if name.startswith(_EXPERIMENTAL) else None)


def successor_of(name: str) -> str:
    """Return the replacement for a removed flag, or an empty string if none is known. A value is included only if the
    value also changes.
    """
    if name in RENAMED:
        return RENAMED[name]
    new = name.removeprefix(_EXPERIMENTAL)
    return f"--{new}" if new != name and new in ADDED[(3, 6)] else ""


def _instead(name: str) -> str:
    return f"; use {new} instead" if (new := successor_of(name)) else ""
