"""Classifies a printed shell command by the executables that it runs. Commands that are not listed in these tables are
classified as `None`.

    kinds_of("sudo backstay doctor && sudo du -sh /var") == {OWN, READ_ONLY}
    kinds_of("sudo rm -r /var/lib/etcd") == {None}
"""

import re

from backstay.errors.suggest import OWN, READ_ONLY, ROUTINE, CommandKind
from tests.support.commands.typed_commands import without_note

_READING = (
    r"cat|df|diff|du|findmnt|fuser|getent|grep|head|id|journalctl(?!.* --(vacuum|rotate))|ls|lsblk|lsof|namei|ps|ss|stat|tail|top",
    r"sort|test|sysctl [\w.{}]+$|uptime|free|iostat",
    r"ping|nc -z\w*|dmesg(?!.* -[cC])|date$|timedatectl( status)?$|chronyc (tracking|sources)",
    r"ip (-\S+ )*(addr(ess)?|route|link)( show| get|$)",
    r"openssl (x509 .*-noout|s_client|verify)",
    r"systemctl (--\S+ )*(status|cat|show|is-active|list-\S+)",
    r"(docker|podman|nerdctl|crictl) (logs|ps|inspect|images|info)",
    r"kubectl (-n \S+ )?(get|describe|logs|port-forward|exec .* -- etcdctl member list)|oc (get|adm wait-for-stable-cluster)",
    r"talosctl (-n \S+ )?(get|logs|service etcd$)",
    r"kubeadm certs check-expiration|etcdctl (get|member list|endpoint|alarm list)",
    r"iptables -[SL]|nft list|ufw status|firewall-cmd --list-\S+",
    r"ssh -N|ssh \S+$|export|cd",
)
_SERVICES = (
    r"systemctl (--\S+ )*(start|stop|restart|reload|daemon-reload|enable|disable|reset-failed|\{\})",
    r"timedatectl set-ntp true",  # This starts the time synchronisation service.
    r"(rc-service|service) \S+ (start|stop|restart|\{\})",
    r"(docker|podman|nerdctl) (start|restart|unpause)",
    r"kubectl -n \S+ scale statefulset \S+ --current-replicas",  # This is only suggested for scaling up.
    r"etcd --name \S+ --data-dir \S+$",
    # SIGTERM stops a manually started etcd in the same way that `systemctl stop` stops a unit.
    r"kill (\{\}|[\d ]+)$",
    r"mount [^-\s]\S*$",  # This mounts a file system as configured in /etc/fstab.
)
_INSTALLATIONS = (  # These commands only add things and do not modify what already exists.
    r"(\S+ -m |uv )?pip install|pipx inject",
    r"mkdir -p",
    r"(docker|crictl --runtime-endpoint \S+|ctr --address \S+ -n k8s.io images|kubeadm config images) pull",
    r"gpg (--import|--export|--output plain.db --decrypt)",
    r"ssh-copy-id|ssh-keyscan -p \S+ \S+ >> \S+$",
    r"kubectl create (secret|job)",
)
_DOCUMENTED = (
    # Kubernetes: applying manifests, removing a node, re-encrypting existing Secrets and allowing a privileged pod.
    r"kubectl (apply|delete node|replace -f -|label namespace .* pod-security.kubernetes.io/enforce=)",
    # Helm: rolling back a release, which Helm records as a new revision.
    r"helm rollback",
    # kubeadm: managing certificates, running phases of `init` and `join`, and pulling images.
    r"kubeadm (certs renew|init phase|join phase|config images pull)",
    # kubeadm: recreating the ClusterRoleBinding that `kubeadm init` creates for admin.conf.
    r"kubectl create clusterrolebinding kubeadm:cluster-admins --clusterrole cluster-admin --group kubeadm:cluster-admins",
    # k3s and RKE2: restoring a snapshot. On the other servers, the old `db` directory is moved aside. The procedure
    # also removes the `server:` line from the configuration.
    r"(k3s|rke2|\{\}) (server --cluster-reset|certificate rotate)|rke2-killall.sh",
    r"sed (-E )?-i .*# before the reset: ",
    r"mv \S+ \S+\.before-recover-",
    # k0s: restoring a backup, and removing or adding a controller.
    r"k0s (stop|start|restore|install controller|token create|etcd leave)",
    # OpenShift and Talos: disaster recovery
    r"/usr/local/bin/(disable-etcd|cluster-restore).sh|oc patch etcd/cluster",
    r"talosctl -n \S+ (copy|reset|bootstrap)",
)
_KINDS = {OWN: (r"backstay",), READ_ONLY: _READING, ROUTINE: (*_SERVICES, *_INSTALLATIONS, *_DOCUMENTED)}

_SEPARATOR = re.compile(r"&&|\|\|?|;|\$\((?!date )")
_WRAPPERS = re.compile(
    r"(\s|'|sudo( -E| --preserve-env=\S+)? |env |\w+=\S* |ssh [^-\s]\S* (?=\S)|do |done$|for \w+ in .*)*"
)
_REDIRECTION = re.compile(r"(?<!>)>(?![>&])|>>")


def kinds_of(line: str) -> set[CommandKind | None]:
    """Return the categories of the simple commands in a shell line or template. A standalone `{}` is skipped because it
    represents a command that is checked elsewhere.
    """
    parts = (_unwrapped(part) for part in _SEPARATOR.split(without_note(line)))
    return {_kind_of(part) for part in parts if part.replace("{}", "").strip()}


def _unwrapped(command: str) -> str:
    wrappers = _WRAPPERS.match(command)
    assert wrappers is not None
    return command[wrappers.end() :].rstrip("' ")


def _kind_of(command: str) -> CommandKind | None:
    for kind, patterns in _KINDS.items():
        for pattern in patterns:
            found = re.match(rf"(?:{pattern})(?:(?<=\W)|(?![\w-]))", command)
            if found and not _REDIRECTION.search(command, found.end()):
                return kind
    return None
