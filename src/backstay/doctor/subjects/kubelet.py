"""Checks of what the kubelet needs to run etcd as a static pod: a single valid manifest, a container runtime and the images."""

import os
from collections.abc import Iterator

from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.settings import Draft
from backstay.doctor.repairs.steps import Move, Repair, RestartPod, WriteFile, text_of
from backstay.doctor.rule import Advice, Decision, check, manual, rule
from backstay.errors.findings import Finding
from backstay.errors.suggest import READ_ONLY, ROUTINE, advice, fragment, suggest
from backstay.errors.unknown import Unknown
from backstay.findings.doctor_control_plane import (
    CGROUPS_UNSUITABLE,
    ENDED_FROM_OUTSIDE,
    IMAGE_MISSING,
    KUBELET_FAILS,
    MANIFEST_COPY,
    MANIFEST_MISSING,
    POD_NOT_STARTED,
)
from backstay.findings.doctor_host import ETCD_NOT_RUNNING
from backstay.host.bootstrap_guard_manifest import EXISTING, STATE
from backstay.host.control_plane import ETCD
from backstay.host.discovery import HostFiles, Installation, InstallationKind
from backstay.host.discovery.pod_manifest import EMPTY
from backstay.host.discovery.static_pod import read_etcd
from backstay.host.images import ImageState
from backstay.host.member.find import data_directories_of
from backstay.host.service_commands import control

_WRITE_MANIFEST = suggest(ROUTINE, "sudo kubeadm init phase etcd local")
_RUNTIMES = {
    "containerd.sock": "containerd",
    "crio.sock": "crio",
    "cri-dockerd.sock": "cri-docker",
    "Docker daemon": "docker",
}
"""Maps a keyword in a container runtime connection error to the service that should be restarted."""


@check("manifests", "manifests that the kubelet runs")
def manifests(facts: Facts) -> Iterator[Finding]:
    """Report duplicate static pod manifests and a missing etcd manifest."""
    if (found := facts.discovery) is None:
        return
    for copy in found.copies():
        yield MANIFEST_COPY.at(str(copy.path), f"the kubelet also runs this file as pod {copy.name}")
    if facts.kind is InstallationKind.KUBEADM_FILES and not facts.unreadable and not facts.serves:
        moved = (
            f"found an etcd manifest at {facts.moved_manifest}"
            if facts.moved_manifest
            else "no other etcd manifest was found"
        )
        if (unread := found.unread_etcd_manifest) is not None:
            yield MANIFEST_MISSING.at(unread.subject, f"{unread.evidence}; {moved}")
        else:
            yield MANIFEST_MISSING.at(str(found.manifests / "etcd.yaml"), f"the file does not exist; {moved}")


def runtime_findings(facts: Facts) -> Iterator[Finding]:
    """Report missing images and an unresponsive container runtime.

    Images are checked even if etcd is healthy, because a container keeps running after its image has been deleted.
    """
    if isinstance(state := facts.images, ImageState):
        for image in state.missing:
            yield IMAGE_MISSING.at(
                str(image), f"not present in {state.runtime or 'the runtime'}; required by {', '.join(image.needed_by)}"
            )
        if state.answers is False and not facts.serves:
            yield KUBELET_FAILS.at("the container runtime", f"{state.endpoint}: connect: {state.why}")


@rule(Link.PROCESS, "manifest-missing", MANIFEST_MISSING, needs=(ETCD_NOT_RUNNING,))
def manifest_missing(facts: Facts, proof: Finding) -> Advice:
    """Restore the etcd manifest from where it was moved, or suggest regenerating it with kubeadm.

    The data directory is checked first, because the kubelet starts etcd immediately, whether or not it has data.
    """
    assert facts.discovery is not None
    unread = facts.discovery.unread_etcd_manifest
    target = facts.discovery.manifests / "etcd.yaml"
    if unread is not None and unread.evidence != EMPTY:
        return Decision(
            "fix the error in the manifest; the kubelet will then start etcd",
            suggest(READ_ONLY, "sudo cat -nT {}", unread.subject),
        )
    if (choice := service.choose_manifest(ETCD, facts)) is not None:
        return choice
    if (moved := facts.moved_manifest) is None:
        if isinstance(facts.stored, Unknown):
            return facts.stored
        if facts.revision or facts.identity.node_id:
            return _WRITE_MANIFEST.with_note("this regenerates the manifest without modifying the data")
        return _without_manifest_and_data(facts)

    def read(files: HostFiles) -> Installation:
        return read_etcd(files, files.host_path(moved), InstallationKind.STATIC_POD)

    draft = Draft(facts.root, read(HostFiles(facts.root)), read)
    has_data = draft.etcd.data_dir is not None and os.path.isdir(draft.etcd.data_dir / "member")
    if draft.etcd.data_dir != facts.data_dir and facts.revision:
        return Decision(
            f"the etcd manifest that was moved aside specifies a data directory other than {facts.data_dir}; decide "
            "which directory is correct",
            suggest(READ_ONLY, "sudo cat {}", moved),
        )
    if not has_data and not draft.change({STATE: EXISTING}):
        return recovery.restore(facts)
    text = draft.steps[0].after if draft.steps else text_of(moved) or ""
    return Repair(
        "restore the etcd manifest",
        (
            WriteFile.of(f"write a copy of {moved}", target, text, 0o600),
            RestartPod(ETCD, target, is_changed=True, data_dirs=data_directories_of(draft.etcd)),
        ),
    )


def _without_manifest_and_data(facts: Facts) -> Decision:
    """Return the advice for a host that has neither an etcd manifest nor etcd data.

    Such a host may belong to an existing cluster, if `kubeadm join` stopped before its etcd phase. Generating the
    manifest with `kubeadm init` would then create a second cluster.
    """
    join = advice(
        "finish joining this host with `{}` (or, if your kubeadm does not have that phase, `{}`)",
        suggest(ROUTINE, "sudo kubeadm join phase etcd-join --control-plane"),
        suggest(ROUTINE, "sudo kubeadm join phase control-plane-join etcd --control-plane"),
    )
    if facts.serving_peers:
        return Decision(advice("the other members have all the data, so {}", join))
    task = advice(
        "if the cluster has other control-plane hosts, {}. If this is the only control-plane host, run `{}` instead, "
        "then rerun doctor. Do not start the kubelet in between, or etcd will create an empty cluster",
        join,
        suggest(ROUTINE, "sudo systemctl stop kubelet && {}", _WRITE_MANIFEST),
    )
    return Decision(task)


def _guard_of_lost_data(facts: Facts) -> Advice | None:
    """If there is evidence that the cluster has had data, return advice on how to prevent etcd from creating a new
    cluster.

    Without such evidence, no advice is given, because this may be a new host on which `kubeadm init` is waiting for
    etcd's first start.
    """
    return service.forbid_new_cluster(facts) if facts.has_trace_of_data or facts.revision else None


def _move_copies(facts: Facts, proof: Finding) -> Advice:
    assert facts.discovery is not None
    moves = tuple(Move.aside(copy.path, copy.path.parent.parent / copy.path.name) for copy in facts.discovery.copies())
    return Repair("move the duplicates out of the kubelet's manifest directory", moves)


copy_in_the_way = rule(Link.PROCESS, "manifest-copy", MANIFEST_COPY, role=Role.SYMPTOM, needs=(ETCD_NOT_RUNNING,))(
    _move_copies
)
manifest_copy = rule(Link.PROCESS, "manifest-copy", MANIFEST_COPY, role=Role.RISK)(_move_copies)


@rule(Link.PROCESS, "kubelet-fails", KUBELET_FAILS, explains=(POD_NOT_STARTED,))
def fails(facts: Facts, proof: Finding) -> Advice:
    """Suggest restarting an unresponsive container runtime. Other failures are left to the operator, because backstay
    does not modify the kubelet's configuration.
    """
    if (guard := _guard_of_lost_data(facts)) is not None:
        return guard
    is_down = "connect" in proof.evidence.lower()
    if runtime := next((name for word, name in _RUNTIMES.items() if is_down and word in proof.evidence), ""):
        return fragment(
            "{}",
            control(facts.services, "restart", runtime),
            note="if the service exits again, check its journal for the reason",
        )
    return Decision(proof.remedy, service.kubelet_log(facts))


@rule(Link.PROCESS, "image-missing", IMAGE_MISSING, explains=(POD_NOT_STARTED,))
def image_missing(facts: Facts, proof: Finding) -> Advice:
    """Suggest pulling the missing image. If the pull fails, its error explains why the kubelet cannot pull the image either."""
    if (guard := _guard_of_lost_data(facts)) is not None:
        return guard
    if isinstance(state := facts.images, ImageState) and state.missing:
        full = "; free up disk space first, or the kubelet will delete the image again" if state.is_collecting else ""
        return fragment(
            "{}",
            state.pull_command(state.missing[0]),
            note=f"if no registry is available, import the image from another host{full}",
        )
    return Decision(proof.remedy, service.kubelet_log(facts))


@rule(Link.PROCESS, "ended-from-outside", ENDED_FROM_OUTSIDE, role=Role.SYMPTOM)
def ended_from_outside(facts: Facts, proof: Finding) -> Advice:
    """Suggest how to find what is terminating etcd: check the cgroup driver if it is mismatched, and otherwise read the logs."""
    if facts.has_other_cgroup_driver:
        task = (
            "containerd and the kubelet use different cgroup drivers; set `SystemdCgroup = true` and restart containerd"
        )
        return Decision(task, suggest(READ_ONLY, "sudo grep -n SystemdCgroup /etc/containerd/config.toml"))
    return Decision(proof.remedy, service.kubelet_log(facts) if facts.is_pod else service.etcd_log(facts))


pod_not_started = manual(Link.PROCESS, "etcd-not-running", POD_NOT_STARTED, inspect_command=service.kubelet_log)
no_cgroups = manual(
    Link.HOST,
    "kubelet-fails",
    CGROUPS_UNSUITABLE,
    inspect_command=lambda facts: suggest(READ_ONLY, "cat /proc/cmdline"),
)
