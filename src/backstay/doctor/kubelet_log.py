"""Messages of the kubelet's log that explain why containers end or do not start, each with the command that helps. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from backstay.doctor.log_lines import message_of
from backstay.errors.suggest import Command
from backstay.errors.suggest import fragment as suggest


class Reason(NamedTuple):
    """A pattern for the kubelet's log, and the command that helps, with an explanation.

    Each `{}` in the command stands for a group of the pattern.
    """

    words: re.Pattern[str]
    command: str
    why: str


REASONS = (
    Reason(
        re.compile(r"running with swap on is not supported", re.IGNORECASE),
        "sudo swapoff -a && sudo sed -i '/\\sswap\\s/s/^/#/' /etc/fstab && sudo systemctl restart kubelet",
        "the kubelet does not run while swap is on",
    ),
    Reason(
        re.compile(r"failed to load kubelet config file"),
        "sudo kubeadm init phase kubelet-start",
        "this writes the kubelet's settings again; a new host joins with `kubeadm join` instead",
    ),
    Reason(
        re.compile(r"kubelet cgroup driver: .* is different from docker cgroup driver: \W*(\w+)"),
        "sudo sed -i -e '/^cgroupDriver:/d' -e '$a cgroupDriver: '{} /var/lib/kubelet/config.yaml && "
        "sudo systemctl restart kubelet",
        "the kubelet and docker must use the same cgroup driver",
    ),
    Reason(
        re.compile(r"not run on a host using cgroup v1"),
        "sudo sed -i -e '/^failCgroupV1:/d' -e '$a failCgroupV1: false' /var/lib/kubelet/config.yaml && "
        "sudo systemctl restart kubelet",
        "since 1.35, the kubelet accepts cgroup v1 only with this setting; later, let this host boot with cgroup v2",
    ),
    Reason(
        re.compile(r"[Cc]group subsystem not mounted: \[cpu"),
        "stat -fc %T /sys/fs/cgroup",
        "this kubelet does not support cgroup v2: install release 1.19 or later, or add systemd.unified_cgroup_hierarchy=0 to the "
        "kernel's command line and reboot",
    ),
    Reason(
        re.compile(r"[Cc]group subsystem not mounted: \[memory|find memory cgroup"),
        "cat /proc/cmdline",
        "add `cgroup_memory=1 cgroup_enable=memory` to this line, then reboot; a Raspberry Pi has the line in "
        "/boot/firmware/cmdline.txt",
    ),
    Reason(
        re.compile(r"unknown service runtime\.v1\w*\.RuntimeService|CRI v1 runtime API is not implemented"),
        "sudo sed -i 's/^disabled_plugins/#&/' /etc/containerd/config.toml && sudo systemctl restart containerd kubelet",
        "the settings of docker's containerd disable what the kubelet needs; if the error stays, containerd is too old for "
        "this kubelet",
    ),
    Reason(
        re.compile(r"crio\.sock: connect: (?:no such file|connection refused)"),
        "sudo systemctl restart crio kubelet",
        "CRI-O does not run; if it ends again: sudo journalctl -u crio",
    ),
    Reason(
        re.compile(
            r"cri-dockerd\.sock: connect: (?:no such file|connection refused)|Cannot connect to the Docker daemon"
        ),
        "sudo systemctl restart docker && sudo systemctl try-restart cri-docker kubelet",
        "docker or cri-dockerd does not run; if it ends again: sudo journalctl -u docker -u cri-docker",
    ),
    Reason(
        re.compile(r"containerd\.sock: connect: (?:no such file|connection refused)|runtime is not running"),
        "sudo systemctl restart containerd kubelet",
        "the container runtime does not run; if it ends again: sudo journalctl -u containerd",
    ),
    Reason(
        re.compile(r"unknown flag: (--[\w-]+)"),
        "sudo sed -i -E 's/'{}'(=[^ \"]*)?([ \"]|$)/\\2/' /var/lib/kubelet/kubeadm-flags.env && sudo systemctl restart kubelet",
        "this release of the kubelet does not have the flag; if the error stays, the flag is in /etc/default/kubelet, "
        "/etc/sysconfig/kubelet or a drop-in of kubelet.service",
    ),
    Reason(
        re.compile(
            r"bootstrap client certificate.*expired|client certificate.*is expired|unable to load bootstrap kubeconfig"
        ),
        "sudo mv /etc/kubernetes/kubelet.conf /etc/kubernetes/kubelet.conf.old; sudo kubeadm init phase kubeconfig kubelet && "
        "sudo systemctl restart kubelet",
        "the kubelet's client certificate has expired or is missing; kubeadm creates it again only if the old file is away",
    ),
    Reason(
        re.compile(
            r"inotify_init\w*: too many open files|fsnotify watcher: too many open files|inotify_add_watch.*no space"
        ),
        "printf '%s\\n' fs.inotify.max_user_instances=8192 fs.inotify.max_user_watches=524288 | sudo tee "
        "/etc/sysctl.d/90-inotify.conf && sudo sysctl --system && sudo systemctl restart kubelet",
        "the kernel allows too few watches of files, not too few open files",
    ),
    Reason(
        re.compile(r"invalid kernel flag: ", re.IGNORECASE),
        "printf '%s\\n' vm.overcommit_memory=1 vm.panic_on_oom=0 kernel.panic=10 kernel.panic_on_oops=1 | sudo tee "
        "/etc/sysctl.d/90-kubelet.conf && sudo sysctl --system && sudo systemctl restart kubelet",
        "with protectKernelDefaults, the kubelet needs these settings of the kernel",
    ),
    Reason(
        re.compile(r"listen tcp \S*:(102\d\d): bind: address already in use"),
        "sudo ss -ltnp 'sport = :'{}",
        "end the second kubelet that this command shows; then: sudo systemctl restart kubelet",
    ),
    Reason(
        re.compile(r"k8s_POD_etcd\S* is already in use by container \W*([0-9a-f]{12,})"),
        "sudo docker rm -f {}",
        "docker still has etcd's old pod from before a reboot; etcd's data is on the host and stays",
    ),
    Reason(
        re.compile(r"k8s_POD_etcd\S* is already in use by sandbox \W*([0-9a-f]{12,})"),
        "sudo crictl rmp -f {}",
        "the runtime still has etcd's old pod from before a reboot; etcd's data is on the host and stays",
    ),
    Reason(
        re.compile(r"failed to reserve sandbox name \W*etcd"),
        "sudo systemctl restart containerd kubelet",
        "containerd still reserves the name of etcd's pod for an attempt that has failed; running pods continue to run",
    ),
    Reason(
        re.compile(r"eviction manager: .*(?:etcd-.*evicted|evicted.*etcd-)|failed to admit pod.*etcd-", re.IGNORECASE),
        "df -h / /var/lib && free -m",
        "the kubelet has evicted etcd, because this host has too little free disk space or memory: free some; then: "
        "sudo systemctl restart kubelet",
    ),
)
_NOT_PULLED = re.compile(
    r"ImagePullBackOff|ErrImagePull|failed to pull (?:and unpack )?image|ErrImageNeverPull|failed pulling image"
)
_IMAGE = re.compile(r"image \\*\"([^\"\\\s]+)")
_ERROR = re.compile(r"(?:^|\s)[EF]\d{4} ")
"""The kubelet begins a line with its level and the date: `E1224 18:30:07.123456`."""


def reason_in(lines: Sequence[str]) -> tuple[Reason, str] | None:
    """The newest known reason why the kubelet does not work, and the log line that shows it."""
    for line in reversed(lines):
        if found := next((reason for reason in REASONS if reason.words.search(line)), None):
            return found, line
    return None


def command_for(reason: Reason, line: str) -> Command:
    """The command of `reason`, with the words of the log line that it needs."""
    found = reason.words.search(line)
    return suggest(reason.command, *(found.groups() if found is not None else ()), note=reason.why)


def missing_image(lines: Sequence[str]) -> tuple[str, str] | None:
    """The newest line about an image that etcd's pod needs and that cannot be downloaded, after the name of this image.

    The image may be that of etcd, or the small one (`pause`) that each pod needs first. The name is "" if the line has none.
    """
    line = next(
        (candidate for candidate in reversed(lines) if _NOT_PULLED.search(candidate) and "etcd" in candidate), None
    )
    if line is None:
        return None
    found = _IMAGE.search(line)
    return (found[1] if found is not None else ""), line


def last_error_about_etcd(lines: Sequence[str]) -> str:
    """The kubelet's newest error that names etcd, "" if there is none."""
    return next((message_of(line) for line in reversed(lines) if _ERROR.search(line) and "etcd" in line), "")
