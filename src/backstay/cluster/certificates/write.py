"""Applies a certificate plan by atomically writing each missing file. Existing files are replaced only when a
certificate is renewed.

Keys are written before their certificates. An interruption may therefore leave a key without a certificate, which is
issued when the command is rerun.
"""

from backstay.cluster.certificates import generate
from backstay.cluster.certificates.generate import Entropy, Issuer, PrivateKey, Validity
from backstay.cluster.certificates.layout import AUTHORITY, KINDS
from backstay.cluster.certificates.plan import Action, PkiPlan, PlannedCertificate, read_pair
from backstay.durable import Disk, durable_file, make_directories, translated, write_durable

DIRECTORY_MODE = 0o700
KEY_MODE = 0o600
CERTIFICATE_MODE = 0o644


def write_certificates(plan: PkiPlan, disk: Disk, entropy: Entropy) -> None:
    """Write the files in `plan`. Raise `TargetExists` if another process creates a certificate first. Other errors are
    propagated.
    """
    issuer: Issuer | None = None
    by_name = {planned_certificate.name: planned_certificate for planned_certificate in plan.certificates}
    for kind in KINDS:
        planned = by_name[kind.name]
        present, key = read_pair(kind, plan.directory)
        if planned.action is Action.KEEP:
            if kind is AUTHORITY and present is not None and key is not None:
                issuer = Issuer(present, key)
            continue
        key = key or _new_key(planned, plan, disk)
        validity = Validity(planned.not_before, planned.not_after)
        certificate = generate.issue(kind, key, planned.hosts, validity, issuer, entropy)
        # etcd loads a renewed certificate on the next TLS handshake. This is safe because renewal does not change the
        # key.
        is_renewed = planned.action is Action.RENEW
        with durable_file(disk, planned.certificate, mode=CERTIFICATE_MODE, replaces=is_renewed) as file:
            file.write([generate.certificate_pem(certificate)])
        if kind is AUTHORITY:
            issuer = Issuer(certificate, key)


def _new_key(planned: PlannedCertificate, plan: PkiPlan, disk: Disk) -> PrivateKey:
    with translated(planned.key.parent):
        make_directories(disk, planned.key.parent, DIRECTORY_MODE)
    key = generate.new_key(plan.algorithm)
    write_durable(disk, planned.key, generate.key_pem(key), mode=KEY_MODE)
    return key
