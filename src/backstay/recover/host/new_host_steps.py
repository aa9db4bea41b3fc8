"""The additional recovery steps for a new host, used both when bootstrapping a cluster and when joining one."""

from backstay.host.member.data_dir_swap import remove_tree
from backstay.host.member.kubelet import Kubelet
from backstay.recover.host import control_plane, new_host
from backstay.recover.host.bootstrap_guard import discard_original
from backstay.recover.step_context import Result, Work


def install_files(work: Work[new_host.InstallingPlan]) -> Result:
    """Install the plan's files: the lost host's control-plane files on a new host, or an updated EncryptionConfiguration."""
    plan = work.plan
    assert plan.staging is not None
    new_host.install(plan, plan.files, plan.staging / new_host.FILES, work.journal.path.parent, work.disk)
    return {}


def restart_kubelet(work: Work[new_host.InstallingPlan]) -> Result:
    """Restart the kubelet on a new host so that it loads the installed files."""
    work.progress.begin("restarting the kubelet", None)
    Kubelet(work.host, work.clock).restart()
    return {}


def remove_staging(work: Work[new_host.InstallingPlan]) -> None:
    """Delete the staging directory for this recovery."""
    if work.plan.staging is not None:
        remove_tree(work.plan.staging, work.disk)


def uninstall_files(work: Work[new_host.InstallingPlan]) -> None:
    """Roll back `install_files`, restore the host's original CAs and keys, and delete the staging directory."""
    remove_staging(work)
    if work.pki.has_begun:
        control_plane.stop_again(work)
    if work.journal.has_begun("files"):
        new_host.uninstall(work.plan, work.plan.files, work.journal.path.parent, work.disk)
        control_plane.remove_empty(work.plan.aside)
    discard_original(work.journal.path.parent, work.pki, work.disk)
    work.pki.uninstall(work.clock)
