"""Compare the configured control-plane files with this host to find what a restore would be missing. Used by
`config init` and `status`.
"""

from collections.abc import Sequence
from pathlib import Path

from backstay.backups.companions.paths import ENCRYPTION, PKI, TOKEN
from backstay.backups.companions.places import keys_of, layout_of
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import share_an_endpoint
from backstay.findings.backup_contents import AUTHORITY_KEY_ELSEWHERE, COMPANIONS_NOT_CONFIGURED
from backstay.host.discovery import EtcdHost, HostFiles, Installation, discover
lazy from backstay.backups.companions.collect import survey

_SECRETS = (ENCRYPTION, TOKEN, PKI)
"""The kinds of file that cannot be regenerated, most important first."""
_MOST_NAMED = 3


def layout_for(root: Path, endpoints: Sequence[str], cacert: Path | None) -> str | None:
    """Return this host's distribution layout, or None if `endpoints` and `cacert` do not belong to this host's cluster."""
    found = discover(root)
    return layout_of(HostFiles(root), found) if _is_here(found, endpoints, cacert) else None


def gaps(root: Path, endpoints: Sequence[str], cacert: Path | None, companions: Sequence[str]) -> tuple[Finding, ...]:
    """Return findings for the files that a backup taken now with the given `companions` setting would be missing.
    Returns no findings if the cluster is not this host's.
    """
    files, found = HostFiles(root), discover(root)
    layout = layout_of(files, found)
    if layout is None or found.chosen is None or not _is_here(found, endpoints, cacert):
        return ()
    stored, findings = survey(root, companions, found)
    needed, _ = survey(root, (layout,), found)
    # Resolve symbolic links, because kubespray exposes its certificates under two paths.
    real = {files.path(path).resolve() for path in stored}
    lacking = [
        path
        for kind in _SECRETS
        for path in sorted(needed)
        if needed[path] == kind and files.path(path).resolve() not in real
    ]
    if lacking:
        more = f" and {len(lacking) - _MOST_NAMED} more files" if len(lacking) > _MOST_NAMED else ""
        line = ", ".join(f'"{word}"' for word in dict.fromkeys((*companions, layout)))
        findings += (
            COMPANIONS_NOT_CONFIGURED.at(
                layout,
                f"backups do not contain {', '.join(lacking[:_MOST_NAMED])}{more}",
                remedy=f"set `companions = [{line}]` for this cluster in backstay.toml",
            ),
        )
    return (*findings, *_of_authority(files, found.chosen, layout))


def _is_here(found: EtcdHost, endpoints: Sequence[str], cacert: Path | None) -> bool:
    if found.chosen is None:
        return False
    if cacert is not None and str(cacert) == found.chosen.credentials.cacert:
        return True
    return share_an_endpoint(endpoints, found.chosen.client_urls)


def _of_authority(files: HostFiles, etcd: Installation, layout: str) -> tuple[Finding, ...]:
    authority = etcd.paths.get("trusted-ca-file")
    # OpenShift stores the CA key in etcd itself.
    if authority is None or etcd.data_dir is None or layout == "openshift":
        return ()
    certificate = files.host_path(authority)
    if any(files.may_exist(key) for key in keys_of(certificate)):
        return ()
    return (AUTHORITY_KEY_ELSEWHERE.at(certificate, "the CA key was not found next to this certificate"),)
