"""The commands on the PATH of a lab's shell, and the simulated components that its kubelet runs.

* `launcher`: wraps etcdctl, etcdutl, etcd and backstay to reject addresses outside the lab
* `api_server`: serves /readyz and the objects in etcd; like kube-apiserver, it starts without an error on an empty etcd
* `kubectl`: get, apply, create, replace and delete, using the API server's certificate and encryption configuration
* `kubeadm`: certs check-expiration and certs renew
* `crictl`: ps, logs and inspect
* `systemctl`: status, start, stop and restart for the kubelet

Run a simulated command with `--help` to see what it supports.
"""
