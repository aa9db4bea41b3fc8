"""Runs the labs' simulated kubelet on this machine's static pod manifests."""

import signal
from pathlib import Path

from backstay.lab.cluster.kubelet import Kubelet

Path("/proc/self/comm").write_text("kubelet")
programs = {name: [f"/opt/{name}/{name}"] for name in ("etcd", "kube-apiserver")}
Kubelet(Path("/"), programs, Path("/run/kubelet"), logs=Path("/var/log"), look_seconds=1.0, restart_seconds=(2.0, 8.0))
signal.pause()
