"""Decides from its programs which kind a printed command is of. Anything that these tables do not list has no kind.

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
    r"timedatectl set-ntp true",  # it starts the service that synchronizes the clock
    r"(rc-service|service) \S+ (start|stop|restart|\{\})",
    r"(docker|podman|nerdctl) (start|restart|unpause)",
    r"kubectl -n \S+ scale statefulset \S+ --current-replicas",  # only ever upwards
    r"etcd --name \S+ --data-dir \S+$",
    r"kill (\{\}|[\d ]+)$",  # SIGTERM stops an etcd that was started by hand, as `systemctl stop` does for a unit
    r"mount [^-\s]\S*$",  # as /etc/fstab says
)
_INSTALLATIONS = (  # each adds something, and leaves alone what exists
    r"(\S+ -m |uv )?pip install|pipx inject",
    r"mkdir -p",
    r"(docker|crictl --runtime-endpoint \S+|ctr --address \S+ -n k8s.io images|kubeadm config images) pull",
    r"gpg (--import|--export|--output plain.db --decrypt)",
    r"ssh-copy-id|ssh-keyscan -p \S+ \S+ >> \S+$",
    r"kubectl create (secret|job)",
)
_DOCUMENTED = (
    # Kubernetes: installing manifests, removing a node, encrypting the Secrets that exist, and admitting a privileged pod
    r"kubectl (apply|delete node|replace -f -|label namespace .* pod-security.kubernetes.io/enforce=)",
    # Helm: returning to a revision, which it records as a new one
    r"helm rollback",
    # kubeadm: managing certificates, the phases of `init` and `join`, and pulling its images
    r"kubeadm (certs renew|init phase|join phase|config images pull)",
    # kubeadm: the binding that `kubeadm init` creates for admin.conf
    r"kubectl create clusterrolebinding kubeadm:cluster-admins --clusterrole cluster-admin --group kubeadm:cluster-admins",
    # k3s and RKE2, restoring a snapshot: without the line `server:`, and without the old `db` on the other servers
    r"(k3s|rke2|\{\}) (server --cluster-reset|certificate rotate)|rke2-killall.sh",
    r"sed (-E )?-i .*# before the reset: ",
    r"mv \S+ \S+\.before-recover-",
    # k0s: restoring a backup, and removing and adding a controller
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
    """The kinds of the simple commands in a line or a template. A `{}` that stands alone is a command that was judged elsewhere."""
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
