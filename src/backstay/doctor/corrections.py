"""The commands that correct files of this host: copies of manifests, a missing or invalid manifest, or a wrong data directory.

Pure. Called by `diagnosis`.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

from backstay.doctor.facts import Facts
from backstay.doctor.mounts import has_unit
from backstay.doctor.supervisor import is_pod, restart, server_of, unit_of
from backstay.doctor.wrong_settings import OF_SYSTEMD, REDIRECTION
from backstay.errors.suggest import Command, arguments
from backstay.errors.suggest import fragment as suggest
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import Installation, InstallationKind, KubernetesServer
from backstay.host.discovery.pod_manifest import EMPTY
from backstay.host.service_commands import control, restart_changed

_RESCUED = "/var/lib/etcd-rescued.db"
_SEAL = r"s/^\( *- \)--initial-cluster=.*/&\n\1--initial-cluster-state=existing/"
"""A sed script with the same effect as `host.bootstrap_guard_manifest` on kubeadm's manifest."""


def move_copy_away(facts: Facts) -> str:
    """Move the copies of manifests to where no kubelet runs them."""
    assert facts.discovery is not None
    copies = facts.discovery.copies()
    return suggest("sudo mv -n {} {}/", arguments(copy.path for copy in copies), copies[0].path.parent.parent)


def put_manifest_back(facts: Facts) -> str:
    """Restore or correct etcd's manifest in the kubelet's directory."""
    assert facts.discovery is not None
    unread = facts.discovery.unread_manifest
    if unread is not None and unread.evidence != EMPTY:
        then = f"{unread.evidence}: correct this error, then the kubelet starts etcd"
        return suggest("sudo cat -nT {}", unread.subject, note=then)
    manifests = facts.discovery.manifests
    moved = facts.moved_manifest
    make_anew = Command("sudo kubeadm init phase etcd local")
    put_back = suggest("sudo mv {} {}/", moved, manifests) if moved is not None else make_anew
    if facts.revision:
        return put_back
    return suggest(
        "{} && {} && sudo sed -i {} {} && {}",
        control(facts.services, "stop", "kubelet"),
        put_back,
        _SEAL,
        manifests / (moved.name if moved is not None else "etcd.yaml"),
        control(facts.services, "start", "kubelet"),
        note="etcd has no data, and --initial-cluster-state=existing prevents a new, empty cluster; next: sudo backstay doctor",
    )


def name_right_directory(facts: Facts) -> str:
    """Correct the settings so that etcd uses the directory with the data."""
    serves = facts.live is not None and facts.live.serves
    doubt = "do not run this if you have created the new cluster on purpose" if serves else ""
    if (server := server_of(facts)) is not None and facts.other_stores:
        return suggest("{}", _name_directory_of_server(facts, server), note=doubt)
    installation = facts.installation
    assert installation is not None and facts.data_dir is not None
    if is_lost_with_container(facts):
        return _mount_data_directory(facts, installation)
    if not facts.other_stores or not (installation.unmounted or _is_elsewhere(facts)):
        then = "run this before the container ends; then correct the manifest, and restore this file"
        return suggest("sudo backstay snapshot save --replace {}", _RESCUED, note=then)
    right = f"/{facts.other_stores[0].directory.relative_to(facts.root)}"
    changed = restart(facts)
    start = suggest(" && {}", changed) if changed else changed
    if installation.told_in is not None:
        wrong = (
            installation.flags["data-dir"] if installation.unmounted else f"/{facts.data_dir.relative_to(facts.root)}"
        )
        return suggest("{}{}", replace_path(wrong, right, installation.told_in), start, note=doubt)
    if installation.kind is InstallationKind.SYSTEMD:  # no setting names a directory, so this adds a variable
        folder = Path("/etc/systemd/system", f"{unit_of(facts)}.d")
        setting = f"Environment={in_file(f'ETCD_DATA_DIR={right}')}".replace("%", "%%")
        write = suggest("printf '%s\\n' '[Service]' {} | sudo tee {}", setting, folder / "90-data-dir.conf")
        return suggest("sudo mkdir -p {} && {}{}", folder, write, start, note=doubt)
    then = f"correct these lines: the data is in {right}"
    return suggest("sudo grep -nE 'data-dir|path:' {}", installation.found_in, note=then)


def mount_disk(facts: Facts) -> str:
    """Mount the disk while etcd does not run, because a running etcd keeps its files in the directory below."""
    mount_point = facts.start.unmounted or Path("DIRECTORY")
    service = KUBELET if is_pod(facts) else unit_of(facts)
    stop, start = (control(facts.services, action, service) for action in ("stop", "start"))
    why = "if this fails, look for the disk with `lsblk -f`, and correct its line in /etc/fstab"
    if is_pod(facts) and facts.etcd_processes:
        stop = suggest("{} && sudo crictl stop $(sudo crictl ps --name etcd -q)", stop)
    if has_unit(facts.root, mount_point):
        unit = Command(suggest("$(systemd-escape -p --suffix=mount {})", mount_point))
        why = "if this fails, look for the disk with `lsblk -f`, and correct the unit that mounts it"
        return suggest("{} && sudo systemctl start {} && {}", stop, unit, start, note=why)
    return suggest("{} && sudo mount {} && {}", stop, mount_point, start, note=why)


def mount_right_disk(facts: Facts) -> str:
    """Show the disks of this host. Only the user knows which disk has etcd's data."""
    data_dir = facts.data_dir or Path("DIRECTORY")
    start = restart(facts)
    again = suggest(
        "sudo umount {} && sudo mount {}{}", data_dir, data_dir, suggest(" && {}", start) if start else start
    )
    why = f"write the UUID of etcd's disk into the line of {data_dir} in /etc/fstab; then: {again}"
    return suggest("lsblk -f", note=why)


def is_lost_with_container(facts: Facts) -> bool:
    """Whether a unit creates a new container at each start of etcd, without a directory of the host for the data."""
    installation = facts.installation
    if installation is None or not (installation.unit and installation.image):
        return False
    return "data-dir" in installation.unmounted and not facts.etcd_processes


def _mount_data_directory(facts: Facts, installation: Installation) -> Command:
    """Mount a directory of the host into the container, or use a directory of the host that is already mounted."""
    inside = str(Path("/", installation.flags.get("data-dir") or f"{installation.name}.etcd"))
    start = suggest(" && {}", restart(facts))
    named = next((file for file in installation.sources if contains(file, installation.image)), None)
    if named is not None:
        outside = inside if (facts.root / inside.lstrip("/")).is_dir() else "/var/lib/etcd"
        volume = suggest("-v {}", f"{outside}:{inside}")
        return suggest("sudo sed -i {} {}{}", f"s#{installation.image}#{volume} &#", named, start)
    mounted = next((mount for mount in installation.mounted if "etcd" in mount and "ssl" not in mount), "")
    if mounted and installation.told_in is not None:
        why = f"{mounted} is the directory of this host that the container can use"
        return suggest("{}{}", replace_path(inside, mounted, installation.told_in), start, note=why)
    then = f"mount a directory of this host at {inside} in the container"
    return suggest("sudo cat {}", installation.found_in, note=then)


def _name_directory_of_server(facts: Facts, server: KubernetesServer) -> Command:
    """As `name_right_directory`, but for k3s and RKE2, whose --data-dir is three directories above etcd's."""
    right = f"/{facts.other_stores[0].directory.parents[2].relative_to(facts.root)}"
    wrong = f"/{server.directory.parent.relative_to(facts.root)}"
    start = restart_changed(facts.services, server.unit)
    if server.told_in is not None:
        return suggest("{} && {}", replace_path(wrong, right, server.told_in), start)
    assert server.configuration is not None
    config_path, setting = server.configuration, f"data-dir: {in_file(right)}"
    return suggest(
        "sudo mkdir -p {} && echo {} | sudo tee -a {} && {}", config_path.parent, setting, config_path, start
    )


def in_unit(word: str) -> str:
    """`word` for ExecStart=. Escapes `%` and `$`, because systemd would replace them."""
    return in_file(word.replace("%", "%%").replace("$", "$$"))


def in_file(text: str) -> str:
    """`text` for a file of systemd or YAML, quoted if necessary."""
    return text if re.fullmatch(r"[\w=./:,@%$-]+", text) else json.dumps(text, ensure_ascii=False)


def correct_stray_word(installation: Installation) -> Command:
    """Correct a unit that passes etcd a word that is not a flag. Returns "" if the mistake in the unit is unknown."""
    word = installation.strays[0] if installation.strays else ""
    written = r"\\[\\ \t]+$" if word == "\\" else re.escape(word)  # a second backslash or a space follows it
    has_it = (source for source in installation.sources if word and re.search(written, text_of(source), re.MULTILINE))
    file = next(has_it, installation.found_in)
    if word == "\\":
        return suggest("sudo sed -i {} {}", r"s/\\[\\[:blank:]]*$/\\/", file)
    if OF_SYSTEMD.match(word):  # -z, because the pattern has a line break
        return suggest("sudo sed -i -z {} {}", rf"s/\\\n\( *{sed_pattern(word)}\)/\n\1/", file)
    if REDIRECTION.match(word):
        return suggest("sudo sed -i {} {}", f"s/ *{sed_pattern(word)}.*//", file)
    return Command("")


def contains(path: Path, text: str) -> bool:
    """Whether a file has `text`; False if it cannot be read."""
    return text in text_of(path)


def text_of(path: Path) -> str:
    """The text of a file; "" if it cannot be read."""
    try:
        return path.read_text(encoding="utf-8")
    except (OSError, ValueError):
        return ""


def sed_pattern(text: str) -> str:
    """`text` as a pattern for sed."""
    return re.sub(r"([][\\.*^$/])", r"\\\1", text)


def replace_path(wrong: str, right: str, file: Path) -> Command:
    """Replace a path in a file, but only whole paths: /var/lib/etcd is also the beginning of /var/lib/etcd-restored."""
    found, put = re.sub(r"([][\\.*^$+?(){}|#])", r"\\\1", wrong), re.sub(r"([\\&#])", r"\\\1", right)
    return suggest("sudo sed -E -i {} {}", f"s#{found}([^-_.[:alnum:]]|$)#{put}\\1#g", file)


def _is_elsewhere(facts: Facts) -> bool:
    return facts.other_stores[0].revision > (facts.revision or 0)
