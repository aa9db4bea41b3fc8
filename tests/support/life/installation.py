"""Sets up a cluster with backups as described in the README, and implements the manual's procedure for recovering from
the loss of all machines.
"""

import contextlib
import random
from datetime import datetime, timedelta
from typing import Any

from tests.support.hosts.kubelet import MANIFESTS
from tests.support.life.client import FAILURES, KINDS, NAMESPACES, ApiServer, Client
from tests.support.life.cluster import Cluster
from tests.support.life.footprint import MARK
from tests.support.life.machine import Machine, eventually
from tests.support.life.plans import UPGRADE, Plan
from tests.support.life.site import NAS, SAFE, SHARE, Site
from tests.support.life.stage import LifeStage
from tests.support.life.user import CONFIGURATION, User, require
from tests.support.referee.hearing import Referee
from tests.support.referee.truth import Truth

SHOP = {(kind, f"item-{number}"): number for kind in KINDS for number in range(30)}
"""The contents of the `shop` namespace, which the test client does not modify."""
OLD_FILES = f"{SHARE}/cron"
_PLAIN_KEY = f"{SAFE}/plain.key"
_ACCOUNTS = f"{NAMESPACES}/default/serviceaccounts"


class Installation:
    """A cluster with backstay installed. `source` is the directory on the machines from which backstay is installed."""

    def __init__(self, plan: Plan, site: Site, opened: contextlib.ExitStack) -> None:
        self.setup, self.site, self.chance = plan.setup, site, random.Random(plan.seed)
        self.source = "/opt/released" if UPGRADE in plan.events else "/opt/tested"
        self.cluster = Cluster(plan.setup, site)
        self.client = Client(self.cluster.api_servers, lambda: site.now)
        self.user = User(self.cluster, site, self.client)
        self.user.checks_footprint = UPGRADE not in plan.events
        self.referee = Referee(LifeStage(site, self.user))
        self.near = f"{SHARE}/backups" if plan.setup.hosts > 1 else "/mnt/backups"
        self.far = site.bucket.address if plan.setup.far == "bucket" else f"{NAS}/etcd"
        self.cluster.start()
        self._token = self._create_objects()
        opened.enter_context(self.client.writing())

    @property
    def api_server(self) -> ApiServer:
        return self.cluster.api_servers()[0]

    def _create_objects(self) -> str:
        """Create the initial objects and return a service account token."""
        for name in ("shop", "office"):
            self.api_server.call("POST", NAMESPACES, {"metadata": {"name": name}})
        for (kind, name), number in SHOP.items():
            self.api_server.put("shop", kind, name, number)
        for kind, field in (("secrets", "stringData"), ("configmaps", "data")):
            marked = {"metadata": {"name": "marked"}, field: {"password": MARK}}
            self.api_server.call("POST", f"{NAMESPACES}/default/{kind}", marked)
        self.api_server.call("POST", _ACCOUNTS, {"metadata": {"name": "robot"}})
        return self.api_server.call("POST", f"{_ACCOUNTS}/robot/token", {"spec": {"expirationSeconds": 86_400}})[
            "status"
        ]["token"]

    def hear(self, *, is_accident: bool, **known: Any) -> None:
        """Check that backstay's messages match the real state of the cluster. The check covers one scheduled run and
        the reporting commands on one member.

        Keyword arguments tell the output checker (the referee) what an incident has broken.
        """
        self.referee.new_alerts()  # Discard the alerts from earlier steps.
        ordinary = {} if is_accident else {"has_lost_data": False, "full_disks": ()}
        serving = self.cluster.serving()
        truth = Truth(hosts=self.site.names, serving=serving, cut_off=self.cluster.cut_off, **ordinary, **known)
        down = [machine.name for machine in self.cluster.members if machine.name not in serving]
        self.referee.hear(truth, down[:1] or [self.cluster.members[0].name])

    def let_client_write(self) -> None:
        earlier = self.client.writes
        eventually(lambda: self.client.writes > earlier, "the client cannot write")

    def run_old_script(self) -> None:
        """Simulate a cron job that saved a snapshot on each of the three nights before backstay was installed."""
        self.cluster.members[0].do(f"mkdir -p {OLD_FILES}")
        for _ in range(3):
            self.site.wait_until("02:00")
            self.let_client_write()
            self.cluster.etcdctl(f"snapshot save {OLD_FILES}/etcd-{self.site.now:%Y%m%d-%H%M%S}.db")
            self.site.wait_until("10:00")

    def set_up(self, *, is_released: bool) -> None:
        """Install, configure and deploy backstay. If an earlier release is being installed (`is_released`), the
        credentials are passed to `deploy` as well, because its `config init` may not save them.
        """
        for machine in self.cluster.members:
            machine.install_backstay(self.source)
        places = [self.near] if self.setup.far == "plain" else [self.near, self.far]
        options = [
            *(f"--to '{place}'" for place in places),
            f"--schedule 02:00 --timezone UTC --keep-daily 7 --keep-weekly 4 --alert {self.site.alert_address}",
            *(["--archive 7d"] if self.setup.has_archive else []),
            *(["--user root"] if self.setup.has_passwords else []),
        ]
        self.user.type("sudo mkdir -p /etc/backstay")  # backstay 0.6.0 does not create this directory.
        self.user.type(f"sudo backstay config init {' '.join(options)} {CONFIGURATION}", with_credentials=True)
        if self.setup.far == "plain":
            self._add_plain_copy()
        self.deploy(with_credentials=is_released)
        self.user.move_keys_away()

    def _add_plain_copy(self) -> None:
        machine = self.cluster.members[0]
        recipient = self.site.create_key("plain.key")
        machine.do(f"mkdir {self.far}")
        table = f'[repositories.far]\nform = "plain"\nlocation = "{self.far}"\nrecipients = ["{recipient}"]\n'
        text = (
            machine.path(CONFIGURATION).read_text().replace('repositories = ["near"', 'repositories = ["near", "far"')
        )
        machine.path(CONFIGURATION).write_text(f"{text}\n{table}")
        self.site.note(f"{CONFIGURATION} gets a second repository:\n{table}")

    def deploy(self, *, with_credentials: bool = True) -> None:
        if self.setup.hosts == 1:
            self.user.type("sudo backstay deploy systemd --start", with_credentials=with_credentials)
        else:
            self.user.type(
                f"backstay deploy systemd --hosts {self.user.hosts} --start", with_credentials=with_credentials
            )

    def accept_keys_elsewhere(self) -> None:
        """Acknowledge the warning about the API server's encryption key by following backstay's advice. This is only
        needed if the API server runs on a separate machine and encrypts Secrets.
        """
        if self.setup.is_apart and self.setup.is_encrypted:
            self.user.paste_advice()
            self.user.sleep()

    def control_archives(self, verb: str) -> None:
        if self.setup.has_archive:
            for machine in self.cluster.members:
                self.user.type(f"sudo systemctl {verb} backstay-etcd-archive.service", machine)

    def has_backed_up_tonight(self) -> bool:
        return self.site.now - datetime.fromisoformat(self.user.status()["last_point"]) < timedelta(hours=9)

    def new_machine(self, lost: Machine | None = None) -> Machine:
        """Boot a machine with only backstay installed. If `lost` is given, the new machine takes over its name and address."""
        number = int(lost.address.rpartition(".")[2]) if lost else next(self.cluster.numbers)
        machine = self.site.boot(f"cp{number}", number)
        machine.install_backstay(self.source)
        return machine

    def lose_all_machines(self) -> None:
        """Destroy all machines, recover the cluster and check the first guarantee.

        If `status` reported OK, one remote repository and its private key must be enough to restore all data that is
        older than the RPO.
        """
        self.site.wait_until("23:00")
        self.user.let_timers_fire(0)
        rpo = timedelta(seconds=self.user.status()["rpo"]["promised_seconds"])
        lost = list(self.cluster.members)
        self.site.tell("All machines are destroyed.")
        for machine in list(self.site.machines.values()):
            self.site.destroy(machine)
        with self.client.disaster(allowed_since=self.site.now - rpo):
            self.site.wait(timedelta(hours=1))
            self.cluster.members[:] = [self.new_machine(machine) for machine in lost]
            if self.setup.far == "plain":
                self._recover_from_plain_files()
            else:
                self._recover_from_repository()
            if self.setup.is_apart:
                self._supply_api_server()
            self.require_objects()

    def _recover_from_repository(self) -> None:
        hosts = f"backstay recover --hosts {self.user.hosts}" if self.setup.hosts > 1 else "sudo backstay recover"
        self.user.type(f"{hosts} --from '{self.far}' --identity {SAFE}/recovery-far.txt", with_credentials=True)

    def _recover_from_plain_files(self) -> None:
        """Recover from plain backup files. They contain the control-plane files of only one machine, so that machine is
        recovered first and the others then join it using kubeadm.
        """
        archives = sorted(self.site.nas.glob("etcd/*.files.tar.age"))
        require(archives, "OK is false: the plain copy has no certificates")
        unpack = f"sudo /opt/age/age -d -i {_PLAIN_KEY} {self.far}/{archives[-1].name} | sudo tar -x"
        manifest = self.user.type(f"{unpack} -O {MANIFESTS[1:]}/etcd.yaml").text
        (first,) = (machine for machine in self.cluster.members if f"--name={machine.name}\n" in manifest)
        others = [machine for machine in self.cluster.members if machine is not first]
        self.cluster.members[:] = [first]
        self.user.type(f"{unpack} -C /")
        self.user.type(f"sudo backstay recover --from {self.far} --identity {_PLAIN_KEY}", with_credentials=True)
        for machine in others:
            self.cluster.join(machine)
        if others:
            self.deploy()

    def _supply_api_server(self) -> None:
        """Reinstall the API server on its separate machine from the user's own copy of its files. If Secrets are
        encrypted, backstay must have warned the user to keep that copy.
        """
        require(
            self.user.keeps_keys_elsewhere or not self.setup.is_encrypted,
            "OK is false: no backup has the key of the Secrets",
        )
        self.cluster.api_machine = self.site.boot("api", 100)
        self.cluster.reinstall_api_servers()

    def require_objects(self) -> None:
        """Assert that each API server returns every acknowledged write, and that the service account token issued at
        installation still works.
        """
        acknowledged = self.client.acknowledged()
        try:
            for server in self.cluster.api_servers():
                eventually(server.is_ready, f"OK is false: the API server at {server.address} is not ready")
                require(server.numbers("shop") == SHOP, "OK is false: objects of shop are missing")
                found = server.numbers("office")
                missing = [name for name, number in acknowledged.items() if found.get(name, -1) < number]
                require(not missing, f"OK is false: acknowledged writes are missing: {missing}")
            self.cluster.api_server_for_token(self._token).call("GET", "/api")
        except FAILURES as failure:
            require(False, f"OK is false: {failure}")
