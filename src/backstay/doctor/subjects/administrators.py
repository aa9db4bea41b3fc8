"""Check whether the API server grants access to its administrators. An API server reports that it is ready even when it
rejects every kubectl request.
"""

from collections.abc import Iterator

from backstay.doctor.chain import Link
from backstay.doctor.facts import Facts
from backstay.doctor.rule import Advice, Decision, rule
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, READ_ONLY, ROUTINE, advice, suggest
from backstay.findings.doctor_control_plane import LOCKED_OUT
from backstay.recover.host.admin_kubeconfig import ADMIN_BINDING, ADMIN_CONF, SUPER_ADMIN_CONF, KubectlResult

_BINDING = (ADMIN_BINDING, SUPER_ADMIN_CONF)


def refusals(facts: Facts) -> Iterator[Finding]:
    """Yield a finding if kubectl reaches the API server but is denied access."""
    if (result := _kubectl(facts)) is not None and result.denial:
        yield LOCKED_OUT.at(ADMIN_CONF, result.denial)


def _kubectl(facts: Facts) -> KubectlResult | None:
    return facts.api_server.kubectl if facts.api_server is not None else None


@rule(Link.KUBECTL, "locked-out", LOCKED_OUT)
def locked_out(facts: Facts, proof: Finding) -> Advice:
    """Return the advice for administrators who are locked out.

    The kubectl commands use kubeadm's super-admin.conf, which works without a role binding. Restoring the binding from
    a backup is safe because only missing objects are created.
    """
    result = _kubectl(facts)
    assert result is not None
    if not result.is_authenticated:
        task = advice(
            "the API server does not accept the certificate in admin.conf. With kubeadm, run `{}` to issue a new one",
            suggest(ROUTINE, "sudo kubeadm certs renew admin.conf"),
        )
        return Decision(task, suggest(READ_ONLY, "sudo kubeadm certs check-expiration"))
    if result.has_binding is None:
        return Decision(
            f"recreate the role binding for the group in {ADMIN_CONF}. To do so, use a kubeconfig whose user is in "
            "the system:masters group"
        )
    if result.has_binding:
        inspect_command = suggest(READ_ONLY, "sudo kubectl describe clusterrolebinding {} --kubeconfig {}", *_BINDING)
        return Decision(
            f"{SUPER_ADMIN_CONF} still works; use it to fix the ClusterRoleBinding {ADMIN_BINDING} or its role",
            inspect_command,
        )
    why = (
        f"the ClusterRoleBinding {ADMIN_BINDING} has been deleted. Unless that was intentional, restore it with the "
        "command below"
    )
    if facts.repositories:
        return suggest(OWN, "sudo backstay kube restore clusterrolebinding/{} --kubeconfig {}", *_BINDING, note=why)
    return suggest(
        ROUTINE,
        "sudo kubectl create clusterrolebinding kubeadm:cluster-admins --clusterrole cluster-admin "
        "--group kubeadm:cluster-admins --kubeconfig {}",
        SUPER_ADMIN_CONF,
        note=why,
    )
