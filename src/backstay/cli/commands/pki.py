"""The `backstay pki` commands: `init` creates etcd certificates in kubeadm's layout, and `show` lists and checks them."""

import os
from dataclasses import dataclass
from pathlib import Path

import click

from backstay.cli.context import Call, own_command
from backstay.cli.output.findings import exit_status, findings_plain, findings_table
from backstay.cli.output.json_yaml import Plain, plain
from backstay.cli.output.tables import columns, printable
from backstay.cluster.certificates import Action, Algorithm, PkiOptions, PkiPlan, TlsFiles, files_for, make_plan
from backstay.cluster.certificates import write_certificates as write
from backstay.doctor.pki import ShownCertificate, check_directory
from backstay.durable import LocalDisk
from backstay.durable.git_trees import require_outside_git
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding
from backstay.errors.suggest import quoted
from backstay.https.loopback import is_loopback


@dataclass(frozen=True, slots=True)
class PkiReport:
    """The result of `pki init` for JSON and YAML output: the plan, whether it was applied and the command-line flags
    for using the certificates.
    """

    written: bool
    plan: PkiPlan
    flags: TlsFiles
    addresses: TlsFiles
    """The flags that set https URLs. Without them, a server ignores its certificates and serves plain HTTP."""


@own_command(
    examples="""
    backstay pki init pki --hosts etcd.example.com,10.0.0.5
    backstay pki init pki --hosts 10.0.0.5 --dry-run -o json
    # renew expired certificates; etcd loads them on the next TLS handshake
    sudo backstay pki init /etc/kubernetes/pki --renew
    # use the same key type as kubeadm
    backstay pki init /etc/kubernetes/pki --hosts control-plane-1,10.0.0.5 --key-algorithm rsa-2048
    """,
    changes=True,
)
@click.option(
    "--hosts",
    default="",
    metavar="LIST",
    help="Comma-separated host names and IP addresses of the servers; localhost is always included.",
)
@click.option(
    "--days", type=int, default=365, show_default=True, metavar="N", help="How long the certificates are valid."
)
@click.option("--ca-days", type=int, default=3650, show_default=True, metavar="N", help="How long a new CA is valid.")
@click.option(
    "--key-algorithm",
    type=click.Choice([algorithm.value for algorithm in Algorithm]),
    default=Algorithm.ECDSA_P256.value,
    show_default=True,
    help="The algorithm for new keys.",
)
@click.option(
    "--renew",
    is_flag=True,
    help="Renew certificates that have expired or will expire within 30 days, except the CA. Their keys are reused.",
)
@click.argument("directory", type=click.Path(path_type=Path, file_okay=False), metavar="[DIR]", default=Path("pki"))
def init(call: Call, *, directory: Path, hosts: str, days: int, ca_days: int, key_algorithm: str, renew: bool) -> int:
    """Create a CA and server, peer and client certificates in DIR (default: pki), skipping any that already exist.

    If a CA exists, it is used to sign the missing certificates. Existing certificates and keys are kept; certificates that have
    expired or will expire soon are replaced only with --renew. Private keys are readable only by their owner.
    """
    named = tuple(part for part in hosts.split(",") if part.strip())
    options = PkiOptions(directory.absolute(), named, days, ca_days, Algorithm(key_algorithm), renew)
    plan = make_plan(options, call.now())
    if all(certificate.action is Action.CREATE for certificate in plan.certificates):
        # Refuse to write into a Git repository only when creating a new PKI. An existing PKI must remain repairable
        # even if it is tracked in Git, for example by etckeeper.
        require_outside_git(directory, "DIR")
    if not call.dry_run:
        write(plan, LocalDisk(), os.urandom)
    for notice in plan.notices:
        call.reporting.warn(notice)
    report = PkiReport(not call.dry_run, plan, files_for(plan.directory), _address_flags(named))
    call.show(report, lambda: _written_text(report))
    return ExitStatus.WARNINGS if plan.notices else ExitStatus.OK


def _address_flags(hosts: tuple[str, ...]) -> TlsFiles:
    """Return the URL flags for the server and its clients.

    The URLs use the first name in `hosts` that is not a wildcard, or localhost if there is none. The server listens on
    all interfaces unless that name is a loopback address.
    """
    name = next((host.strip() for host in hosts if "*" not in host), "localhost")
    host = f"[{name}]" if ":" in name else name
    listening = host if is_loopback(name) else "0.0.0.0"
    server = (f"--listen-client-urls=https://{listening}:2379", f"--advertise-client-urls=https://{host}:2379")
    peer = (f"--listen-peer-urls=https://{listening}:2380", f"--initial-advertise-peer-urls=https://{host}:2380")
    return TlsFiles(
        etcd=(*server, *peer),
        serve=server,
        client=(f"--endpoints=https://{host}:2379",),
        api_server=(f"--etcd-servers=https://{host}:2379",),
    )


def _written_text(report: PkiReport) -> str:
    """Format the plan or result of `pki init`, followed by the flags for each component."""
    plan = report.plan
    made = "created" if report.written else "would create"
    renewed = "renewed" if report.written else "would renew"
    words = {Action.CREATE: made, Action.KEEP: "kept", Action.RENEW: renewed}
    table = columns(
        ("CERTIFICATE", "", "SUBJECT", "USAGES", "EXPIRES", "HOSTS"),
        [
            (
                certificate.certificate.relative_to(plan.directory),
                words[certificate.action],
                certificate.subject,
                ",".join(certificate.usages),
                f"{certificate.not_after:%Y-%m-%d}",
                ",".join(certificate.hosts),
            )
            for certificate in plan.certificates
        ],
    )
    head = f"{plan.directory}" if report.written else f"Plan for {plan.directory} (no changes were made)"
    flags = report.flags
    uses = (
        ("etcd", report.addresses.etcd + flags.etcd),
        ("backstay serve", report.addresses.serve + flags.serve),
        ("etcdctl, backstay", report.addresses.client + flags.client),
        ("kube-apiserver", report.addresses.api_server + flags.api_server),
    )
    return "\n\n".join([printable(head), table, *(_flags(who, paths) for who, paths in uses)])


def _flags(who: str, flags: tuple[str, ...]) -> str:
    lines = " \\\n".join(f"    {quoted(flag)}" for flag in flags)
    return f"{who}:\n{lines}"


@own_command(
    examples="""
    backstay pki show /etc/kubernetes/pki
    backstay pki show pki -o json | jq '.certificates[].days_left'
    """
)
@click.argument("directory", type=click.Path(path_type=Path), metavar="[DIR]", default=Path("pki"))
def show(call: Call, *, directory: Path) -> int:
    """Show the etcd certificates in DIR (default: pki), which must use the layout created by kubeadm or `backstay pki init`.

    The exit status is 0 if all certificates are valid, 3 if there are warnings, and 4 if a certificate is unusable.
    """
    shown, found = check_directory(directory, call.now())
    data: dict[str, Plain] = {
        "directory": str(directory),
        "certificates": [plain(certificate) for certificate in shown],
        "findings": findings_plain(found),
    }
    call.show(data, lambda: _shown_text(shown, found))
    return exit_status(found)


def _shown_text(shown: list[ShownCertificate], found: list[Finding]) -> str:
    """Format the certificate table, followed by any findings."""
    table = columns(
        ("CERTIFICATE", "SUBJECT", "USAGES", "EXPIRES", "DAYS", "KEY", "HOSTS"),
        [
            (
                certificate.name,
                certificate.subject,
                ",".join(certificate.usages),
                f"{certificate.not_after:%Y-%m-%d}" if certificate.not_after is not None else "unreadable",
                "" if certificate.days_left is None else certificate.days_left,
                "yes" if certificate.has_key else "no",
                ",".join(certificate.hosts),
            )
            for certificate in shown
        ],
        optional=("KEY", "SUBJECT", "EXPIRES", "USAGES"),
    )
    return "\n\n".join(part for part in (table, findings_table(found)) if part)
