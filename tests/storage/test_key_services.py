"""Key services as recipients: what they wrap opens for its repository and epoch alone; a dead one costs nobody else.

Vault's Transit is HashiCorp's own engine where `make peers` could build it (keys in memory, two tokens instead of policies),
beside a stand-in that follows its reference; AWS KMS is a stand-in always.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from backstay import errors
from backstay.crypto.key_services import KeyServices
from backstay.crypto.key_services.addresses import recipient_type
from backstay.crypto.key_slots import SlotContext, open_epoch, wrap_epoch
from backstay.crypto.object_encryption import EpochId, EpochKey
from backstay.errors import BackstayError
from backstay.testing import SteppingClock
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys
from tests.support.etcd.etcd_process import free_ports
from tests.support.harness import peers
from tests.support.services.key_service_stand_ins import AwsKmsStandIn, StandbyStandIn, VaultStandIn
from tests.support.services.transit import TransitServer

KEY = EpochKey(EpochId(20261125, b"12345678"), bytes(range(32)))
REPOSITORY = "ab" * 16


@dataclass(frozen=True)
class Service:
    """A recipient, what an agent's environment says, and what an operator's does."""

    public: str
    agent: Mapping[str, str]
    operator: Mapping[str, str]


@contextmanager
def vault_stand_in(directory: Path) -> Iterator[Service]:
    with VaultStandIn() as vault:
        yield Service(vault.public, vault.environment(vault.AGENT), vault.environment(vault.OPERATOR))


@contextmanager
def transit(directory: Path) -> Iterator[Service]:
    with TransitServer(peers.tool("transit"), directory) as server:
        yield Service(server.public, {"VAULT_TOKEN": server.AGENT}, {"VAULT_TOKEN": server.OPERATOR})


@contextmanager
def aws(directory: Path) -> Iterator[Service]:
    with AwsKmsStandIn() as kms:
        yield Service(kms.PUBLIC, kms.environment, kms.environment)


@pytest.fixture(params=[vault_stand_in, transit, aws], ids=lambda opened: opened.__name__)
def service(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Service]:
    with request.param(tmp_path) as found:
        yield found


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    return RepositoryCli(tmp_path, capsys)


def found_with(cli: RepositoryCli, service: Service) -> None:
    made = ("init", cli.place, "--recipient", f"keys={service.public}", "--recovery-kit", cli.kit)
    assert cli.run(*made, **service.agent) == 0, cli.err


def backed_up(cli: RepositoryCli, **environment: str) -> int:
    return cli.run("backup", cli.place, "--from", small_history().file(cli.directory / "one.db"), **environment)


def test_a_slot_opens_for_its_repository_and_epoch_alone(service: Service) -> None:
    kind = recipient_type(service.public)
    agent = KeyServices(service.agent).service(kind, service.public)
    operator = KeyServices(service.operator).service(kind, service.public)
    slot = wrap_epoch(KEY, agent, REPOSITORY)
    assert KEY.secret.hex().encode() not in slot
    assert open_epoch(KEY.id, [(kind, slot)], [operator], REPOSITORY) == KEY
    assert open_epoch(KEY.id, [(kind, slot)], [operator], "cd" * 16) is None
    assert open_epoch(EpochId(20261125, b"87654321"), [(kind, slot)], [operator], REPOSITORY) is None
    context = SlotContext(REPOSITORY, KEY.id)
    for other in (slot[:-4] + b"AAAA", slot[:20], b"", b"vault:v1:", b"vault:v1:AAAA", bytes(200)):
        assert operator.unwrap(other, context) is None, other


def test_a_key_wrapped_through_an_alias_opens_after_the_alias_has_changed() -> None:
    """A key must be unwrapped with the KMS key that wrapped it, not with the present target of the alias."""
    with AwsKmsStandIn() as kms:
        of_alias = KeyServices(kms.environment).service("aws-kms", f"aws-kms:{kms.ALIAS}")
        before = wrap_epoch(KEY, of_alias, REPOSITORY)
        kms.rotate_alias()
        after = wrap_epoch(KEY, of_alias, REPOSITORY)
        for slot in (before, after):
            assert open_epoch(KEY.id, [("aws-kms", slot)], [of_alias], REPOSITORY) == KEY
        of_key = KeyServices(kms.environment).service("aws-kms", kms.PUBLIC)
        assert open_epoch(KEY.id, [("aws-kms", after)], [of_key], REPOSITORY) is None


@pytest.mark.parametrize("stand_in", [VaultStandIn, AwsKmsStandIn])
def test_a_busy_service_is_asked_again_after_a_pause(
    stand_in: type[VaultStandIn | AwsKmsStandIn], monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = SteppingClock()
    monkeypatch.setattr("botocore.endpoint.time", clock)
    with stand_in() as server:
        is_vault = isinstance(server, VaultStandIn)
        public = server.public if is_vault else AwsKmsStandIn.PUBLIC
        given = server.environment(server.OPERATOR) if is_vault else server.environment
        service = KeyServices(given, clock).service(recipient_type(public), public)
        server.busy = 3
        slot = wrap_epoch(KEY, service, REPOSITORY)
        assert open_epoch(KEY.id, [(service.type, slot)], [service], REPOSITORY) == KEY
        server.busy = 5
        with pytest.raises(BackstayError, match=r"(?i)rate"):
            wrap_epoch(KEY, service, REPOSITORY)


def test_a_standby_of_vault_leads_to_the_active_server() -> None:
    with VaultStandIn() as active, StandbyStandIn(active.address) as standby:
        public = active.public.replace(active.address, standby.address)
        service = KeyServices(active.environment(active.OPERATOR)).service("vault-transit", public)
        assert (
            open_epoch(KEY.id, [("vault-transit", wrap_epoch(KEY, service, REPOSITORY))], [service], REPOSITORY) == KEY
        )


def test_backups_are_read_through_the_service_and_the_agent_cannot(cli: RepositoryCli, service: Service) -> None:
    found_with(cli, service)
    assert backed_up(cli, **service.agent) == 0, cli.err
    target = cli.directory / "out.db"
    if service.agent != service.operator:
        assert cli.run("restore", cli.place, "--to", target, "-i", "kms", **service.agent) == 7
        assert "denied" in cli.err
        assert not target.exists()
    forget_daily_keys(cli.state)
    assert cli.run("restore", cli.place, "--to", target, **service.operator) == 7  # asked for by nobody
    assert cli.run("restore", cli.place, "--to", target, "-i", "kms", **service.operator) == 0, cli.err
    proven = cli.json("recipient", "test", cli.place, BACKSTAY_IDENTITY="kms", **service.operator)
    assert [(each["label"], each["opened"]) for each in proven["recipients"]] == [("keys", 1)]
    everything = [path.read_bytes() for path in cli.directory.rglob("*") if path.is_file()]
    for secret in {*service.agent.values(), *service.operator.values()}:
        if not secret.startswith(("http:", "AKID")):
            assert not any(secret.encode() in each for each in everything)


def test_a_dead_service_costs_neither_a_backup_nor_a_restore(
    cli: RepositoryCli, service: Service, tmp_path: Path
) -> None:
    found_with(cli, service)
    (port,) = free_ports(1)
    dead = {"AWS_ENDPOINT_URL_KMS": f"http://127.0.0.1:{port}"}
    if service.public.startswith("vault:"):
        # The address is part of the recipient: a token that is refused is what can be had while it lives.
        dead = {"VAULT_TOKEN": "expired"}
    assert backed_up(cli, **{**service.agent, **dead}) == 3
    assert "the key service for keys did not respond" in cli.err
    assert len(list((cli.place / "keys").rglob("*.age"))) == 1
    # Whoever has another identity reads; whoever has only the service is told what it said, and gets nothing.
    target = cli.directory / "out.db"
    broken = {**service.operator, **dead}
    assert cli.run("restore", cli.place, "--to", target, "-i", "kms", **broken) == 7
    assert not target.exists()
    assert cli.run("restore", cli.place, "--to", target, "-i", "kms", "-i", cli.kit, **broken) == 0, cli.err
    assert cli.run("verify", cli.place, "--level", "intact") == 0
    # Once it lives again the past is caught up with.
    assert cli.run("recipient", "rewrap", cli.place, "-i", cli.kit, **broken) == 7
    assert cli.json("recipient", "rewrap", cli.place, "-i", cli.kit, **service.agent)["added"] == 1
    second = cli.directory / "again.db"
    assert cli.run("restore", cli.place, "--to", second, "-i", "kms", **service.operator) == 0, cli.err
    assert second.read_bytes() == target.read_bytes()


def test_a_missing_slot_and_a_removed_recipient_are_clear_errors_without_output(
    cli: RepositoryCli, service: Service
) -> None:
    found_with(cli, service)
    assert backed_up(cli, **service.agent) == 0
    target = cli.directory / "out.db"
    restore = ("restore", cli.place, "--to", target)
    kept = {path: path.read_bytes() for path in (cli.place / "keys").rglob("*") if path.is_file()}
    (slot,) = [path for path in kept if path.suffix != ".age"]
    slot.unlink()
    assert cli.run(*restore, "-i", "kms", **service.operator) == 7
    assert not target.exists()
    assert cli.run("verify", cli.place, "--level", "listed") == 4
    slot.write_bytes(kept[slot])
    add = ("recipient", "add", cli.place, "more", "age13aqvttdk3ujkyjh9kg2w5an6dmy5mq5a84a4uxk3hfhnugfc9p0sy5p2wh")
    assert cli.run(*add, "--root-key", cli.kit, "-i", cli.kit, **service.agent) == 0, cli.err
    assert cli.run("recipient", "remove", cli.place, "keys", "--root-key", cli.kit, "--remove-slots") == 0
    assert cli.run(*restore, "-i", "kms", **service.operator) == 7
    assert not target.exists()
    assert cli.run(*restore, "-i", cli.kit) == 0, cli.err


def test_a_service_is_asked_before_it_becomes_a_recipient(cli: RepositoryCli, service: Service) -> None:
    wrong = {
        name: f"wrong-{value}" if name != "AWS_ENDPOINT_URL_KMS" else value for name, value in service.agent.items()
    }
    made = ("init", cli.place, "--recipient", service.public, "--recovery-kit", cli.kit)
    assert cli.run(*made, **wrong) == 7
    assert cli.run(*made) == 7
    assert list(cli.place.iterdir()) == []
    assert not cli.kit.exists()


@pytest.mark.parametrize(
    ("public", "why"),
    [
        ("vault:http://vault.example.org:8200/transit/backstay", "plain HTTP"),
        ("vault:https://user:word@vault.example.org/transit/backstay", "URL"),
        ("vault:https://vault.example.org:8200/backstay", "MOUNT/KEY"),
        ("vault:https://vault.example.org/transit/../sys/seal", "MOUNT/KEY"),
        ("vault:https://vault.example.org/transit/key%2e", "MOUNT/KEY"),
        ("aws-kms:alias/backstay", "arn:"),
        ("aws-kms:arn:aws:s3:eu-central-1:111122223333:key/x", "arn:"),
    ],
)
def test_an_invalid_key_name_is_refused(cli: RepositoryCli, public: str, why: str) -> None:
    assert cli.run("init", cli.place, "--recipient", public, "--recovery-kit", cli.kit) == 2
    assert why in cli.err
    assert list(cli.place.iterdir()) == []


def test_a_service_that_is_dead_is_asked_once() -> None:
    (port,) = free_ports(1)
    services = KeyServices({"VAULT_TOKEN": "x"})
    public = f"vault:http://127.0.0.1:{port}/transit/backstay"
    assert services.service("vault-transit", public) is services.service("vault-transit", public)
    raised = []
    for _ in range(2):
        with pytest.raises(BackstayError) as caught:
            services.service("vault-transit", public).wrap(b"x", SlotContext(REPOSITORY, KEY.id))
        raised.append(caught.value)
    assert raised[0] is raised[1]
    assert isinstance(raised[0], errors.KeyServiceFailed)
