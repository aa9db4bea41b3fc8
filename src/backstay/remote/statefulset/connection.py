"""Starts a Job for each volume of a StatefulSet and opens a session in each Job, using `kubectl exec` instead of SSH."""

import contextlib
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import backstay
from backstay import errors
from backstay.backups.deploy.service_pod import BACKUPS
from backstay.cluster.etcd_binary import version_numbers
from backstay.errors import BackstayError
from backstay.errors.suggest import READ_ONLY, Command, advice, fragment, options, suggest
from backstay.etcd.connection_options import Endpoint
from backstay.host.pod import PodRequest
from backstay.kube.api_server.client import ApiServer
from backstay.kube.api_server.kubeconfig import read_access
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.recover.step_errors import add_last_error
from backstay.remote.hosts import Hosts
from backstay.remote.ssh import Caller, RemoteHost
from backstay.remote.statefulset.backups import BackupCronJob, find_cronjob
from backstay.remote.statefulset.job import CONTAINER, JobOptions, probe_job, volume_job
from backstay.remote.statefulset.pod_control import POD_SECONDS, POLL_SECONDS, PodControl
from backstay.remote.statefulset.pod_facts import ends_with_pod
from backstay.remote.statefulset.selinux import may_be_relabelled, read_label, refuse_random_level
from backstay.remote.statefulset.volume import PodDescription, VolumeState, enter_pod
from backstay.remote.statefulset.workload import DRY_RUN, StatefulSet, is_on_lost_node, parse_reference, words_of
from backstay.runtime.wait import poll
from backstay.runtime.workers import ThreadedWorkers

_SIDECARS_SINCE = (1, 29)
_SELECTED_NODE = "volume.kubernetes.io/selected-node"
_HOPELESS = ("ImagePullBackOff", "InvalidImageName", "CrashLoopBackOff")
_START_ERRORS = (errors.ComponentStuck, errors.EndpointUnreachable, errors.MembershipStuck)
_IF_NODE_IS_LOST = (
    "start the node if possible. If the node is permanently down, delete the Node or add the taint "
    "node.kubernetes.io/out-of-service, so that the pod and any network volume can move to another node. Delete the "
    "PVC and the pod only if the volume was lost with the node"
)
_USE_A_FILE = "To use one of them, restore it to a file on this machine and specify that file with --from"


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The values of --statefulset, --kubeconfig, --context and --image."""

    reference: str
    kubeconfig: Path | None = None
    context: str = ""
    image: str = ""

    @property
    def cluster_options(self) -> Command:
        """The command-line options that select the Kubernetes cluster, valid for both backstay and kubectl."""
        file = options("--kubeconfig", filter(None, [self.kubeconfig]))
        return fragment("{}{}", file, options("--context", filter(None, [self.context])))

    @property
    def option(self) -> Command:
        """The command-line options that select this StatefulSet, for use in suggested commands."""
        image = options("--image", filter(None, [self.image]))
        return fragment("--statefulset {}{}{}", self.reference, self.cluster_options, image)


@dataclass(frozen=True, slots=True, kw_only=True)
class Volumes:
    """A StatefulSet together with the sessions that give access to its volumes. The entries in `hosts` are named after
    its pods.
    """

    target: Target
    statefulset: StatefulSet
    cronjob: BackupCronJob | None
    control: PodControl
    hosts: Hosts
    states: Mapping[str, VolumeState]
    unread_claims: tuple[str, ...]  # PVCs that contain backups but that no Job can mount.


class _JobSession(RemoteHost):
    def __init__(self, name: str, command: Sequence[str], caller: Caller, control: PodControl, log: Command) -> None:
        self._control, self._log = control, log
        super().__init__(name, command, caller)

    def _carry_out(self, request: str) -> None:
        actions = {PodRequest.STOP: self._control.stop, PodRequest.START: self._control.start}
        actions[PodRequest(request)](self.name)

    def _error_of(self, fields: Mapping[str, str]) -> BackstayError:
        problem = super()._error_of(fields)
        if isinstance(problem, _START_ERRORS) and (logged := self._control.last_error(self.name)):
            add_last_error(problem, logged)
        return problem

    def _located(self, kind: type[errors.BackstayError], step: str) -> str:
        """Return the advice for an error from a pod. It has no host prefix because commands for pods are run on the
        local machine.
        """
        return (
            f"check the output of etcd and its startup script with `{self._log}`; {step}"
            if kind in _START_ERRORS
            else step
        )

    def _unreachable(self, what: str) -> BackstayError:
        problem = super()._unreachable(what)
        problem.next_step = (
            "check that you have permission to create pods/exec in this namespace and that the pod's node is ready"
        )
        return problem

    def _other_version(self, found: str) -> BackstayError:
        problem = super()._other_version(found)
        problem.next_step = f"use --image to specify the image for version {backstay.__version__}"
        return problem


@contextmanager
def open_statefulset(target: Target, environment: Mapping[str, str]) -> Iterator[StatefulSet]:
    """Connect to the API server and yield the target StatefulSet. Raises `Usage` or the same errors as `StatefulSet`."""
    namespace, name = parse_reference(target.reference)
    access = read_access(environment, file=target.kubeconfig, context=target.context)
    with ApiServer(access, environment) as api:
        yield StatefulSet(api, namespace, name)


@contextmanager
def connect(
    target: Target, statefulset: StatefulSet, caller: Caller, *, is_recovery: bool, needs_volumes: bool = True
) -> Iterator[Volumes]:
    """Start a Job for each of the StatefulSet's volumes, and yield the sessions with those Jobs. The Jobs are deleted
    when the `with` block exits. If `needs_volumes` is false, the Jobs only communicate with the members.

    If a Job cannot examine a pod, the pod is normally reported as unreachable. During a recovery, an error such as
    `Usage` or `LayoutUnsupported` is raised instead.
    """
    try:
        cronjob = find_cronjob(statefulset)
    except errors.ApiForbidden:
        if is_recovery:  # A recovery must not proceed without considering the backups.
            raise
        cronjob = None
    image = target.image or (cronjob.container["image"] if cronjob else "")
    has_sidecars = version_numbers(text(statefulset.api.get("/version"), "gitVersion")) >= _SIDECARS_SINCE
    job = JobOptions(image=image, cronjob=cronjob, lends_etcd=is_recovery and has_sidecars)
    with ExitStack() as cleanup:
        yield _Connector(
            target, statefulset, job, caller, cleanup, is_recovery=is_recovery, needs_volumes=needs_volumes
        ).connect()


class _Connector:
    def __init__(
        self,
        target: Target,
        statefulset: StatefulSet,
        job: JobOptions,
        caller: Caller,
        cleanup: ExitStack,
        *,
        is_recovery: bool,
        needs_volumes: bool,
    ) -> None:
        self._is_recovery = is_recovery
        self._needs_volumes = needs_volumes
        self._target = target
        self._set = statefulset
        self._job = job
        self._caller = caller
        self._cleanup = cleanup
        self._control = PodControl(statefulset, job.image, caller.clock)
        self._pods = {name: statefulset.pod(name) for name in statefulset.pod_names}
        self._states: dict[str, VolumeState] = {}

    def connect(self) -> Volumes:
        self._caller.show_phase("starting a Job for each volume")
        names = self._set.pod_names
        lacks_no_backups = not self._needs_volumes or any(map(self._can_mount_backups, names))
        unread = () if lacks_no_backups else tuple(self._backups_claims)
        for claim in unread:  # Warn now, because planning may fail without these backups.
            self._caller.warn(
                f"the backups in PVC {claim} cannot be read because it is not ReadWriteMany. {_USE_A_FILE}"
            )
        answers = ThreadedWorkers().work({name: partial(self._open, name) for name in names}, 4 * POD_SECONDS)
        unreachable = {name: answer for name in names if isinstance(answer := answers[name], BackstayError)}
        connected = {name: answer for name in names if isinstance(answer := answers[name], RemoteHost)}
        urls = [url for state in self._states.values() for url in state.peer_urls]
        if len(set(urls)) < len(urls):
            shared = errors.LayoutUnsupported(
                f"the pods of {self._set} do not have stable, unique peer URLs",
                next_step="set --initial-advertise-peer-urls to the pod's DNS name in its headless Service",
            )
            connected = {}
            unreachable = dict.fromkeys(names, shared) | unreachable
        for problem in unreachable.values():
            is_tolerable = bool(connected) and isinstance(problem, errors.HostUnreachable)
            if self._is_recovery and not is_tolerable:
                raise problem
        return Volumes(
            target=self._target,
            statefulset=self._set,
            cronjob=self._job.cronjob,
            control=self._control,
            hosts=Hosts(names, connected, unreachable, statefulset=self._target.option),
            states=self._states,
            unread_claims=unread,
        )

    def _open(self, name: str) -> RemoteHost:
        self._require_volume(name)
        self._require_tools()
        self._require_claims(name)
        self._require_node(name)
        if may_be_relabelled(self._set, name, self._pods[name]):
            with ExitStack() as probing:
                probe, _ = self._start(name, probe_job(self._set, name, self._pods[name], self._job), probing)
                refuse_random_level(probe.call(read_label), name)
        job = volume_job(self._set, name, self._pods[name], self._job, mounts_backups=self._can_mount_backups(name))
        session, self._control.nodes[name] = self._start(name, job, self._cleanup)
        self._states[name] = session.call(enter_pod, self._describe(name))
        if self._states[name].is_held:
            self._control.held.add(name)
        return session

    def _start(self, name: str, job: JsonObject, cleanup: ExitStack) -> tuple[RemoteHost, str]:
        """Create `job` and return a session in it and the name of its node. `cleanup` closes the session and deletes the Job."""
        created = self._create_job(job)
        cleanup.callback(self._delete_job, created)
        pod = self._wait_for_pod(name, created)
        command = ["kubectl", f"--context={self._set.api.access.context}", f"--namespace={self._set.namespace}"]
        command += [f"--kubeconfig={self._target.kubeconfig}"] if self._target.kubeconfig else []
        command += [
            "exec",
            "--stdin",
            f"--container={CONTAINER}",
            pod["metadata"]["name"],
            "--",
            "backstay",
            "--remote-session",
        ]
        where = (self._set.namespace, name, self._set.container["name"], self._target.cluster_options)
        log = suggest(READ_ONLY, "kubectl -n {} logs {} -c {} --tail 50{}", *where)
        session = cleanup.enter_context(_JobSession(name, command, self._caller, self._control, log))
        return session, text(pod, "spec", "nodeName")

    def _require_volume(self, name: str) -> None:
        """Raise `LayoutUnsupported` if the Job needs etcd's data but a pod without PVCs keeps it on ephemeral storage.
        That storage is private to the pod, so the Job could not see the data.
        """
        if self._needs_volumes and not self._set.claims_of(name) and ends_with_pod(self._set, name):
            raise errors.LayoutUnsupported(
                "the etcd data is on ephemeral pod storage, which a Job cannot read",
                next_step="continue to take backups, and move the etcd data to PVCs. Be aware that changing the pod "
                "template deletes the current data in all pods",
            )

    def _require_tools(self) -> None:
        if shutil.which("kubectl", path=self._caller.environment.get("PATH")) is None:
            raise errors.Usage("--statefulset requires kubectl", next_step="install it in a directory on the PATH")
        if not self._job.image:
            raise errors.Usage(
                f"cannot determine the backstay image because no CronJob in {self._set.namespace} backs up {self._set.name}",
                next_step="specify the image with --image so that a Job can read each volume",
            )

    def _require_node(self, name: str) -> None:
        """Raise `HostUnreachable` if the pod is on an unresponsive node. The pod stays there until an operator declares
        the node lost, and its etcd may still be running.
        """
        node = text(self._pods[name], "spec", "nodeName")
        if is_on_lost_node(self._pods[name], self._set.cluster_object("nodes", node)):
            raise errors.HostUnreachable(
                f"the node that runs {name} is not responding", where=node, next_step=_IF_NODE_IS_LOST
            )

    def _require_claims(self, name: str) -> None:
        for claim in self._set.claims_of(name).values():
            modes = self._set.access_modes(claim)
            if "ReadWriteOncePod" in modes:
                raise errors.LayoutUnsupported(
                    f"a Job cannot mount PVC {claim} alongside {name}",
                    why="its access mode is ReadWriteOncePod",
                    next_step=advice("restore each volume manually with `backstay restore REPO --to DIR/`"),
                )
            if not modes:
                raise errors.HostUnreachable(
                    f"PVC {claim} does not exist", next_step="create an empty PVC with this name"
                )

    def _create_job(self, job: JsonObject) -> str:
        # Create the pod as a dry run first, because a Job whose pod is rejected at admission would hang.
        template = job["spec"]["template"]
        self._set.send(
            "POST", self._set.path("pods") + DRY_RUN, template | {"metadata": job["metadata"] | template["metadata"]}
        )
        return text(self._set.send("POST", self._set.path("jobs", group="batch"), job), "metadata", "name")

    def _delete_job(self, job: str) -> None:
        with contextlib.suppress(BackstayError):  # The Job also exits on its own.
            self._set.send("DELETE", self._set.path("jobs", job, group="batch"), {"propagationPolicy": "Background"})

    @property
    def _backups_claims(self) -> list[str]:
        volumes = mappings(self._job.cronjob.template, "spec", "volumes") if self._job.cronjob else []
        return [text(volume, "persistentVolumeClaim", "claimName") for volume in volumes if volume["name"] == BACKUPS]

    def _can_mount_backups(self, name: str) -> bool:
        """Check whether the Job for the pod `name` can mount the backup PVC. A PVC that attaches to a single node may
        be unavailable, which must not prevent the Job from starting.
        """
        for claim in (
            self._set.api.get(self._set.path("persistentvolumeclaims", claim)) for claim in self._backups_claims
        ):
            is_shared = "ReadWriteMany" in mapping(claim, "spec").get("accessModes", ())
            node = text(self._pods[name], "spec", "nodeName") or self._node_of_claim(name)
            if is_shared or (node and node == text(claim, "metadata", "annotations", _SELECTED_NODE)):
                return True
        return False

    def _node_of_claim(self, name: str) -> str:
        paths = (self._set.path("persistentvolumeclaims", claim) for claim in self._set.claims_of(name).values())
        return next((text(self._set.api.get(path), "metadata", "annotations", _SELECTED_NODE) for path in paths), "")

    def _wait_for_pod(self, name: str, job: str) -> JsonObject:
        path, why = f"{self._set.path('pods')}?labelSelector=job-name%3D{job}", "it has no pod"
        for _ in poll(self._caller.clock, timeout=POD_SECONDS, interval=POLL_SECONDS):
            pod = next(iter(mappings(self._set.send("GET", path), "items")), {})
            # Wait for the main containers, which start only after any init containers injected by a service mesh have
            # finished.
            containers = mappings(pod, "status", "containerStatuses")
            if containers and all("running" in mapping(status, "state") for status in containers):
                return pod
            statuses = [*mappings(pod, "status", "initContainerStatuses"), *containers]
            states = [state for status in statuses for state in mapping(status, "state").values()]
            reports = (*states, mapping(pod, "status"), *mappings(pod, "status", "conditions"))
            why = next(filter(None, (text(report, "message") for report in reports)), why)
            if text(pod, "status", "phase") == "Failed" or any(text(state, "reason") in _HOPELESS for state in states):
                break
        if (node := text(pod, "spec", "nodeName")) and not statuses and text(pod, "status", "phase") == "Pending":
            raise errors.HostUnreachable(
                f"the node that runs {name} has not reported the status of backstay's Job",
                where=node,
                next_step=_IF_NODE_IS_LOST,
            )
        events = suggest(READ_ONLY, "kubectl -n {} get events{}", self._set.namespace, self._target.cluster_options)
        raise errors.HostUnreachable(
            f"the Job for the volume of {name} did not start",
            where=job,
            why=why,
            next_step=f"run `{events}` to find the cause. If you are sure that the volume is permanently lost, delete "
            "the PVC and the pod so that the StatefulSet creates empty replacements",
        )

    def _describe(self, name: str) -> PodDescription:
        etcd, claims = self._set.container, self._set.claims_of(name)
        others = set(self._set.pod_names) - {name}
        endpoints = self._job.cronjob.endpoints if self._job.cronjob else ()
        service = text(self._set.manifest, "spec", "serviceName")
        # Do not use hostPath volumes for a recovery. They are tied to the pod's current node, and the pod may move to
        # another node after the recovery scales the StatefulSet down.
        sees_node = not self._is_recovery and bool(text(self._pods[name], "spec", "nodeName"))
        host_paths = self._set.host_paths() if sees_node else []
        mounts = mappings(etcd, "volumeMounts")
        return PodDescription(
            name=name,
            statefulset=self._target.option,
            address=f"{name}.{service}.{self._set.namespace}.svc" if service else "",
            image=etcd["image"],
            words=words_of(etcd),
            volumes=tuple(mount["mountPath"] for mount in mounts if mount["name"] in claims),
            host_paths=tuple(mount["mountPath"] for mount in mounts if mount["name"] in host_paths),
            needs_volume=self._needs_volumes,
            aliases=tuple(url for url in endpoints if Endpoint.parse(url).host.partition(".")[0] not in others),
        )
