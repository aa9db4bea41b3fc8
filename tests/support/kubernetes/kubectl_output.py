"""Helpers for comparing recorded kubectl output with backstay's output for the same request."""

import functools
import json
import re
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

from backstay.kube.crds import resources_of
from backstay.kube.printers.kinds.custom import custom_columns
from backstay.kube.printers.kinds.table import columns_of, in_order
from backstay.kube.printers.tables import Section
from backstay.kube.release import Release
from backstay.kube.resources import Resource, Resources
from tests.support.samples import kubernetes_cases
from tests.support.samples.kubernetes_cases import ROOT, Case

CASES = [name for name in kubernetes_cases.NAMES if (ROOT / name / "kubectl").is_dir()]
AGE = re.compile(r"(?<![\w.-])(\d+[smhdy])+(?![\w.-])")


class RecordedOutput(NamedTuple):
    """One recorded kubectl invocation: its arguments, time and output."""

    name: str
    arguments: list[str]
    at: datetime
    text: str


class Cluster:
    """The objects of a recorded test cluster as returned by its API server, grouped by resource."""

    def __init__(self, name: str) -> None:
        case = Case(name, Path())
        self.release = Release.parse(case.facts["kubernetes"])
        everything = [line["json"] for line in case.lines() if line["json"] is not None]
        self.definitions = [each for each in everything if each["kind"] == "CustomResourceDefinition"]
        self.resources = Resources(resources_of(self.definitions))
        self.objects: dict[str, list[Any]] = {}
        for each in everything:
            group = each["apiVersion"].rpartition("/")[0]
            resource = self.resources.of_kind(group, each["kind"])
            assert resource is not None, each["kind"]
            self.objects.setdefault(resource.group_resource, []).append(each)

    def find(self, text: str) -> Resource:
        found = self.resources.find(text)
        assert found is not None, text
        return found

    def section(self, text: str) -> Section:
        resource = self.find(text)
        items = in_order(resource.group_resource, self.objects.get(resource.group_resource, []))
        columns = columns_of(resource.group_resource, self.release, items)
        if resource.is_custom:
            definition = next(each for each in self.definitions if each["metadata"]["name"] == resource.group_resource)
            columns = custom_columns(definition, items[0]["apiVersion"].rpartition("/")[2])
        prefix = resource.kind.lower() + (f".{resource.group}" if resource.group else "")
        return Section(columns, items, prefix, resource.namespaced)


@functools.cache
def cluster(name: str) -> Cluster:
    return Cluster(name)


def printed(name: str, ending: str) -> Iterator[RecordedOutput]:
    directory = ROOT / name / "kubectl"
    for file, facts in json.loads((directory / "INDEX.json").read_bytes()).items():
        if file.endswith(ending):
            at = datetime.fromisoformat(facts["printedAt"])
            yield RecordedOutput(file, facts["args"][1:], at, (directory / file).read_text("utf-8"))


def without_ages(text: str) -> list[str]:
    return ["  ".join(re.split(r"\s{2,}", AGE.sub("AGE", line))) for line in text.splitlines()]
