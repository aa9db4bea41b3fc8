"""The .deb and the .rpm of a machine. Both install the same files, and need nothing of the host but a shell:

    /usr/libexec/backstay/                      the archive, with its own Python
    /usr/lib/backstay/backstay                  a link, for the units that 0.6.0 has written
    /usr/bin/backstay, kubectl-backstay
    /usr/lib/systemd/system/backstay@.*         `units.py`; nothing is enabled
    /usr/share/man/, bash-completion/, ...      out of the commands' own help
    /etc/backstay/                              the place for backstay.toml

SELinux gives the files below /usr/libexec the type `bin_t`. A service whose program is below /usr/lib stays in `init_t`, which may
not connect to etcd.

dpkg-deb and rpmbuild pack them, with `scripts.py`. Their time is SOURCE_DATE_EPOCH.
"""

import gzip
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tools.image.root import ARCHITECTURES, ROOT, run
from tools.manpages import write_pages
from tools.release.scripts import DEB_SCRIPTS, RPM_SCRIPTS
from tools.release.units import template_units

SUMMARY = "Verified backups of etcd, and restores that are proven"
_DESCRIPTION = (
    "backstay saves an etcd, proves that the backup restores, and brings a broken",
    "control plane back. The package contains its own Python.",
)
_COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/backstay",
    "zsh": "usr/share/zsh/vendor-completions/_backstay",
    "fish": "usr/share/fish/vendor_completions.d/backstay.fish",
}
_OWN = ("etc/backstay", "usr/lib/backstay", "usr/libexec/backstay", "usr/share/doc/backstay")
"""The directories that belong to the package alone."""
_PLUGIN = '#!/bin/sh\n# kubectl starts this for `kubectl backstay`.\nexec /usr/bin/backstay kube "$@"\n'
_CONTROL = """\
Package: backstay
Version: {version}
Architecture: {architecture}
Maintainer: the backstay authors
Installed-Size: {size}
Section: admin
Priority: optional
Description: {summary}
{description}
"""
_SPEC = f"""\
Name: backstay
Version: {{version}}
Release: 1
Summary: {SUMMARY}
License: Apache-2.0
AutoReqProv: no
Requires: /bin/sh
%description
{{description}}
%install
cp -a {{tree}}/. %{{{{buildroot}}}}/
{{scripts}}
%files
%defattr(-,root,root)
{{files}}
"""
_MACROS = {
    "_build_id_links": "none",
    "_buildhost": "localhost",
    "_binary_payload": "w6.gzdio",
    "__os_install_post": "%{nil}",
    "build_mtime_policy": "clamp_to_source_date_epoch",
    "clamp_mtime_to_source_date_epoch": "1",
    "debug_package": "%{nil}",
    "source_date_epoch_from_changelog": "0",
    "use_source_date_epoch_as_buildtime": "1",
}


def make_tree(root: Path, whole: Path, epoch: int) -> None:
    """Put the installed files below the new directory `root`; `whole` is the unpacked archive."""
    shutil.copytree(whole, root / "usr/libexec/backstay", symlinks=True)
    (root / "usr/lib/backstay").mkdir(parents=True)
    (root / "usr/lib/backstay/backstay").symlink_to("../../libexec/backstay/backstay")
    (root / "usr/bin").mkdir()
    (root / "usr/bin/backstay").symlink_to("../libexec/backstay/backstay")
    _write(root / "usr/bin/kubectl-backstay", _PLUGIN.encode()).chmod(0o755)
    for page in write_pages(root / "usr/share/man/man1"):
        _write(page.with_name(f"{page.name}.gz"), gzip.compress(page.read_bytes(), mtime=0))
        page.unlink()
    for shell, place in _COMPLETIONS.items():
        command = [sys.executable, "-m", "backstay", "completion", shell]
        _write(root / place, subprocess.run(command, capture_output=True, check=True).stdout)
    for name, text in template_units().items():
        _write(root / "usr/lib/systemd/system" / name, text.encode())
    documents = root / "usr/share/doc/backstay"
    _write(documents / "copyright", (ROOT / "LICENSE").read_bytes())
    _write(documents / "changelog.gz", gzip.compress((ROOT / "CHANGELOG.md").read_bytes(), mtime=0))
    (root / "etc/backstay").mkdir(parents=True)
    for path in root.rglob("*"):
        if path.is_dir():
            path.chmod(0o755)
        os.utime(path, (epoch, epoch), follow_symlinks=False)


def write_deb(target: Path, tree: Path, machine: str, version: str) -> Path:
    """Pack `tree` for Debian and Ubuntu, into the directory `target`."""
    architecture = ARCHITECTURES[machine]
    size = sum(path.lstat().st_size for path in tree.rglob("*")) >> 10
    description = "\n".join(f" {line}" for line in _DESCRIPTION)
    control = _CONTROL.format(
        version=version, architecture=architecture, size=size, summary=SUMMARY, description=description
    )
    _write(tree / "DEBIAN/control", control.encode())
    for name, text in DEB_SCRIPTS.items():
        _write(tree / "DEBIAN" / name, text.encode()).chmod(0o755)
    path = target / f"backstay_{version}_{architecture}.deb"
    run(["dpkg-deb", "--build", "--root-owner-group", "-Zgzip", "-z6", str(tree), str(path)])
    shutil.rmtree(tree / "DEBIAN")
    return path


def write_rpm(target: Path, tree: Path, machine: str, version: str, *, rpmbuild: Path) -> Path:
    """Pack `tree` for Red Hat's and SUSE's systems, into the directory `target`."""
    own = [tree / name for name in _OWN]
    single = [path for path in tree.rglob("*") if not path.is_dir() and not set(own) & set(path.parents)]
    files = [f"/{path.relative_to(tree)}" for path in sorted([*own, *single])]
    scratch = tree.with_name(f"{tree.name}-rpm")
    text = _SPEC.format(
        version=version, description="\n".join(_DESCRIPTION), tree=tree, scripts=RPM_SCRIPTS, files="\n".join(files)
    )
    spec = _write(scratch / "backstay.spec", text.encode())
    name = f"backstay-{version}-1.{machine}.rpm"
    macros = _MACROS | {"_topdir": str(scratch), "_rpmdir": str(target), "_rpmfilename": name}
    defined = [word for macro, value in macros.items() for word in ("--define", f"{macro} {value}")]
    run([str(rpmbuild), "-bb", "--quiet", "--target", f"{machine}-linux", *defined, str(spec)])
    shutil.rmtree(scratch)
    return target / name


def _write(path: Path, data: bytes) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return path
