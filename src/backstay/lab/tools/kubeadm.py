"""Simulated kubeadm. Supports `certs check-expiration` and `certs renew all|NAME` for the lab's etc/kubernetes/pki."""

import sys
from datetime import UTC, datetime

from backstay.lab.cluster.certificates import ISSUED, read_pair, renew
from backstay.lab.cluster.control_plane import PKI
from backstay.lab.tools import here

_NAMES = {kind.place.replace("/", "-"): kind for kind in ISSUED}


def main(arguments: list[str]) -> int:
    """Run the simulated kubeadm command and return its exit status."""
    words = [argument for argument in arguments if not argument.startswith("-")]
    if words[:2] not in (["certs", "check-expiration"], ["certs", "renew"]):
        sys.stdout.write(f"{__doc__}\n")
        return 0 if not words else 1
    directory = here.scene().path(PKI)
    if words[1] == "check-expiration":
        sys.stdout.write("CERTIFICATE               EXPIRES                  RESIDUAL TIME\n")
        for name, kind in sorted(_NAMES.items()):
            try:
                end = read_pair(kind, directory).certificate.not_valid_after_utc
            except (OSError, ValueError) as problem:
                sys.stdout.write(f"{name:<25} !MISSING! {problem}\n")
                continue
            days = (end - datetime.now(UTC)).days
            sys.stdout.write(f"{name:<25} {end:%b %d, %Y %H:%M} UTC   {f'{days}d' if days >= 0 else '<invalid>'}\n")
        return 0
    wanted = list(_NAMES) if words[2:] == ["all"] else words[2:]
    unknown = [requested for requested in wanted if requested not in _NAMES]
    if unknown or not wanted:
        sys.stderr.write(f"unknown certificate: choose all, {', '.join(sorted(_NAMES))}\n")
        return 1
    for name in wanted:
        try:
            renew(_NAMES[name], directory, new_key=True)
        except (OSError, ValueError) as problem:
            sys.stderr.write(f"failed to renew {name}: {problem}\n")
            return 1
        sys.stdout.write(f"certificate {name} renewed\n")
    sys.stdout.write(
        "\nDone renewing certificates. You must restart the kube-apiserver, kube-controller-manager, kube-scheduler and etcd, so "
        "that they can use the new certificates.\n"
    )
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
