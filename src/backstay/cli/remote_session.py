"""The internal `backstay --remote-session` mode, which --hosts starts on each remote host."""

import os
import signal
from functools import partial

from backstay.cli.commands import status_hosts
from backstay.cli.invocation import Invocation
from backstay.durable.pacing import full_speed
from backstay.errors.known_values import Shell, typed_in
from backstay.remote import deployment, diagnosis, links, lock, repairs
from backstay.remote.recovery import encryption_keys, inspection, journal, pki, preview, steps, tunnels
from backstay.remote.session import Session, serve
from backstay.remote.statefulset import member_calls, selinux, volume
from backstay.resolve.clusters import host_root
from backstay.runtime.machine import SYSTEM_STATE
from backstay.runtime.sudo_path import programs_hidden_from_sudo

FUNCTIONS = (
    *(diagnosis.has_setup, diagnosis.examine_host, status_hosts.read_status),
    *(repairs.plan_repair, repairs.make_repair),
    *(volume.enter_pod, volume.append_to_upload, selinux.read_label),
    *(member_calls.ask_pod, member_calls.renew_member, member_calls.promote_member),
    deployment.read_setup,
    *(deployment.plan_host, deployment.create_key, deployment.store_trust, deployment.start_backups),
    *(deployment.put_marker, deployment.finds_marker, deployment.remove_marker),
    *(deployment.check_credentials, deployment.store_repository),
    *(lock.lock_host, lock.announce),
    *(inspection.inspect_host, inspection.is_serving, inspection.list_sources, inspection.wait_for_kubectl),
    *(inspection.read_log_end, inspection.hash_own_member, inspection.ask_members, inspection.find_refusal),
    *(inspection.has_changed, inspection.has_gone_back, inspection.read_files_of_member, links.connect_to),
    *(preview.preview_bootstrap, preview.preview_host, preview.read_files),
    *(journal.read_progress, journal.store_plan, journal.record_event),
    *(steps.stop_api_server, steps.stand_by, steps.bootstrap, steps.remove_members, steps.join, steps.start_api_server),
    *(encryption_keys.read_keys, encryption_keys.store_keys, encryption_keys.install_keys),
    *(encryption_keys.read_rollback_keys, encryption_keys.plan_rollback_keys, encryption_keys.store_rollback_keys),
    tunnels.offer_etcd,
    *(
        steps.record,
        steps.back_up,
        steps.check_rollback,
        steps.has_restored_pki,
        steps.stop_new_member,
        steps.restore_old_state,
    ),
    *(pki.examine_host, pki.read_control_plane, pki.check_access, pki.store_pki, steps.install_pki),
    *(pki.read_awaited, pki.check_later, pki.store_later, pki.install_later, pki.restart_later),
)
"""The functions that can be called on a remote host."""


def serve_session(invocation: Invocation) -> None:
    """Serve remote calls over stdin and stdout. Both descriptors are duplicated and then redirected to /dev/null, so
    that other code and child processes cannot interfere with the session.
    """
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    calls, answers = os.dup(0), os.dup(1)
    nowhere = os.open(os.devnull, os.O_RDWR)
    os.dup2(nowhere, 0)
    os.dup2(nowhere, 1)
    # Avoid picking up a backstay.toml from the user's home directory instead of the host's configuration.
    os.chdir("/")
    environment = invocation.environment
    invocation.log.start("a session for --hosts", environment, verbosity=0, as_json=False)
    keep_log = partial(invocation.log.keep, host_root(environment) / SYSTEM_STATE.lstrip("/"))
    with (
        typed_in(Shell(hidden_from_sudo=programs_hidden_from_sudo(str(host_root(environment)).rstrip("/")))),
        full_speed(),
    ):
        serve(Session(environment, answers, keep_log), FUNCTIONS, calls)
