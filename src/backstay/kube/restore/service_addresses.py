"""Track the IP addresses and node ports of Services, to detect those that were reallocated since the backup or changed
by a restore.

An address that the API server assigned automatically can be replaced with a new one. An explicitly requested address
may be configured in firewalls and load balancers, so the restore leaves that decision to the user.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from backstay.kube.export.strip_by_kind import requested_addresses
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject


class Taken(NamedTuple):
    """An address of a deleted Service that is now used by another Service, `holder`. `field` is the name of the spec field."""

    field: str
    value: str
    holder: str
    is_requested: bool

    def __str__(self) -> str:
        return f"{self.field} {self.value} is in use by {self.holder}"


class AddressChange(NamedTuple):
    """A change to an object's address since the backup. `now` is empty if no address has been assigned yet."""

    field: str
    before: str
    now: str

    def __str__(self) -> str:
        return f"{self.field} {self.before} -> {self.now or 'none yet'}"


class Addresses:
    """An index of the cluster IPs and node ports in use, with the Service that holds each of them."""

    def __init__(self, services: Iterable[JsonObject]) -> None:
        self._holders = {
            address: f"services/{text(service, 'metadata', 'name')} in {text(service, 'metadata', 'namespace')}"
            for service in services
            for address in _addresses(service)
        }

    def taken(self, service: JsonObject) -> list[Taken]:
        """Return the addresses of a deleted Service that other Services now use."""
        requested = requested_addresses(service)
        return [
            Taken(field, value, holder, field in requested)
            for field, value in _addresses(service)
            if (holder := self._holders.get((field, value)))
        ]


def changed_addresses(identity: Identity, stored: JsonObject, living: JsonObject) -> list[AddressChange]:
    """Return the addresses of a Service, Ingress or Gateway that have changed since the backup. Return an empty list
    for other kinds.
    """
    if identity.kind not in ("Service", "Ingress", "Gateway"):
        return []
    before, now = _by_field(stored), _by_field(living)
    return [
        AddressChange(field, ", ".join(sorted(old)), ", ".join(sorted(now.get(field, ()))))
        for field, old in before.items()
        if not old <= now.get(field, set())
    ]


def _by_field(obj: JsonObject) -> dict[str, set[str]]:
    entries = (*mappings(obj, "status", "loadBalancer", "ingress"), *mappings(obj, "status", "addresses"))
    external = filter(None, (text(entry, name) for entry in entries for name in ("ip", "hostname", "value")))
    found: dict[str, set[str]] = {}
    for field, value in (*_addresses(obj), *(("external address", address) for address in external)):
        found.setdefault(field, set()).add(value)
    return found


def with_assigned_addresses(stored: JsonObject, living: JsonObject) -> JsonObject:
    """Return the backed-up Service with its automatically assigned addresses replaced by the live Service's, because
    clients now use the live addresses.
    """
    requested = requested_addresses(stored)
    spec = dict(mapping(stored, "spec"))
    present = mapping(living, "spec")
    are_assigned = not {spec.get("clusterIP"), present.get("clusterIP")} & {None, "", "None"}
    if are_assigned and requested.isdisjoint(("clusterIP", "clusterIPs")):
        spec |= {name: present[name] for name in ("clusterIP", "clusterIPs") if name in spec and name in present}
    if "healthCheckNodePort" not in requested and "healthCheckNodePort" in spec.keys() & present.keys():
        spec["healthCheckNodePort"] = present["healthCheckNodePort"]
    assigned = {_port(port): port["nodePort"] for port in mappings(present, "ports") if port.get("nodePort")}
    if assigned and "nodePort" not in requested and "ports" in spec:
        spec["ports"] = [
            {**port, "nodePort": assigned[_port(port)]} if "nodePort" in port and _port(port) in assigned else port
            for port in mappings(spec, "ports")
        ]
    return {**stored, "spec": spec}


def has_addresses(service: JsonObject) -> bool:
    """Check whether the Service has an IP address, node port or external address that clients may depend on."""
    return bool(_by_field(service))


def _port(port: JsonObject) -> tuple[object, object]:
    return port.get("port"), port.get("protocol", "TCP")


def without(service: JsonObject, fields: Iterable[str]) -> JsonObject:
    """Return the Service without the given address fields, so that the API server assigns new addresses."""
    gone = set(fields)
    if "clusterIP" in gone:
        gone.add("clusterIPs")
    spec = {name: value for name, value in mapping(service, "spec").items() if name not in gone}
    if "nodePort" in gone:
        spec["ports"] = [
            {name: value for name, value in port.items() if name != "nodePort"} for port in mappings(spec, "ports")
        ]
    return {**service, "spec": spec}


def _addresses(service: JsonObject) -> Iterator[tuple[str, str]]:
    spec = mapping(service, "spec")
    many = spec.get("clusterIPs")
    for address in dict.fromkeys([spec.get("clusterIP"), *(many if isinstance(many, list) else ())]):
        if address and address != "None":
            yield "clusterIP", str(address)
    for port in mappings(spec, "ports"):
        if port.get("nodePort"):
            yield "nodePort", str(port["nodePort"])
    if spec.get("healthCheckNodePort"):
        yield "healthCheckNodePort", str(spec["healthCheckNodePort"])
