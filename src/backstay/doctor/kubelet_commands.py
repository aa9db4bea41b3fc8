"""Commands for a kubelet that does not run, or that does not keep etcd running. Pure. Called by `rules`."""

from __future__ import annotations

from backstay.doctor import supervisor
from backstay.doctor.corrections import contains
from backstay.doctor.facts import Facts
from backstay.doctor.kubelet_log import command_for, missing_image, reason_in
from backstay.errors.suggest import Command
from backstay.errors.suggest import fragment as suggest


def repair_kubelet(facts: Facts) -> str:
    """Correct the newest known problem in the kubelet's log."""
    found = reason_in(facts.start.kubelet_lines)
    assert found is not None
    return command_for(*found)


def pull_image(facts: Facts) -> str:
    """Download the missing image. If this fails, the error shows why the kubelet cannot download the image."""
    installation, missing = facts.installation, missing_image(facts.start.kubelet_lines)
    assert installation is not None
    if missing is not None and "pause" in missing[0]:
        why = "each pod needs this image; if this host cannot reach the registry, name another image in containerd's settings"
        return suggest("sudo crictl pull {}", missing[0], note=f"{why}: `sandbox_image` in /etc/containerd/config.toml")
    why = f"etcd starts as soon as this succeeds; if the image has a wrong name, correct it in {installation.found_in}"
    return suggest("sudo crictl pull {}", installation.image, note=why)


def stop_endings(facts: Facts) -> str:
    """Let containerd use the kubelet's cgroup driver. If the drivers are equal, show the journal of the program that ends etcd."""
    path = facts.start.container_settings
    if path is None:
        return supervisor.journal_of_starter(facts)
    change, restart = "s/SystemdCgroup *= *false/SystemdCgroup = true/", "sudo systemctl restart containerd kubelet"
    if contains(path, "SystemdCgroup"):
        return suggest("sudo sed -i {} {} && {}", change, path, Command(restart))
    written = suggest("sudo mkdir -p {} && containerd config default | sed {} | sudo tee {}", path.parent, change, path)
    return suggest("{} && {}", written, Command(restart))
