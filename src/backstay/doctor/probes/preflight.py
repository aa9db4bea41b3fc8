"""Check whether `recover` would accept this host, using the same read-only preflight function that `recover` calls
before planning.
"""

from backstay import errors
from backstay.doctor.facts import Facts, Refusal
from backstay.doctor.probes.machine import last_recovery
from backstay.errors import BackstayError
from backstay.host import Host
from backstay.host.discovery import InstallationKind
from backstay.host.manual import ManualHost
from backstay.recover.distributions import distribution_of
from backstay.recover.host.facts import gather_host
from backstay.runtime.clock import Clock


def refusal_of_recover(facts: Facts, host: Host, clock: Clock) -> Refusal | None:
    """Return the reason why `sudo backstay recover` would refuse to run on this host, or None if none is known."""
    if not _is_stopped_by_recover(facts, host):
        return None
    last = last_recovery(host, clock, facts.selected_dir)
    stopped = last.plan if last is not None and last.has_stopped_control_plane else None
    try:
        gather_host(facts.data_dir if facts.has_several_etcds else None, host, clock, stopped)
    except errors.HostRefused:
        return None  # The current user does not have the required permissions, but the suggested command runs as root.
    except BackstayError as problem:
        return Refusal(why=problem.why or problem.what, next_step=problem.next_step)
    return None


def _is_stopped_by_recover(facts: Facts, host: Host) -> bool:
    """Check whether to run the preflight checks of `recover` on this host. They are skipped for:
    * a Kubernetes distribution, which normally uses its own restore procedure
    * a new host, which has nothing to stop
    * StatefulSet pods, which are assessed together
    """
    if facts.discovery is None or facts.data_dir is None or distribution_of(facts.discovery) is not None:
        return False
    if facts.kind is InstallationKind.MANUAL:
        return isinstance(host, ManualHost)
    return facts.kind not in (None, InstallationKind.STATEFULSET, InstallationKind.EXTERNAL)
