"""Why the kubelet does not run, or does not start etcd's container, from the end of its log."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.doctor.kubelet_log import missing_image, reason_in
from backstay.doctor.log_lines import message_of
from backstay.doctor.supervisor import is_pod, kubelet_runs
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

KUBELET_FAILS = findings.declare(
    "kubelet-fails",
    Severity.ERROR,
    "The kubelet, which starts etcd on this host, ends at once or cannot start containers.",
    "correct the problem that the kubelet's log names, then run `sudo systemctl restart kubelet`",
)
IMAGE_MISSING = findings.declare(
    "image-missing",
    Severity.ERROR,
    "The kubelet cannot start etcd, because this host does not have the image of etcd and cannot download it.",
    "correct the image in etcd's manifest, or the access to the registry; `sudo crictl pull IMAGE` shows the reason",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Findings only if etcd is a static pod and does not run."""
    lines = facts.start.kubelet_lines
    if facts.serves or facts.etcd_processes or not is_pod(facts):
        return
    if (found := reason_in(lines)) is not None:
        yield KUBELET_FAILS.at("the kubelet", message_of(found[1]))
    if kubelet_runs(facts) and (missing := missing_image(lines)) is not None:
        own = facts.installation.image if facts.installation is not None else ""
        yield IMAGE_MISSING.at(f"image {missing[0] or own}", message_of(missing[1]))


CHECK = Check("kubelet", "the kubelet that starts etcd", examine)
