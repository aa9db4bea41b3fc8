"""The lifecycle test, which follows an installation through weeks of routine events and incidents.

* `plans`: generates a setup and its events from a seed
* `promises`: executes a plan and checks backstay's four guarantees
* `footprint`: limits on the resources that backstay uses and the files that it leaves behind
* `events`: the possible events and the user's response to each
* `installation`: the setup from the README, and recovery after all machines are lost
* `user`: runs commands from the manual and commands that backstay suggests
* `cluster`: etcd and kube-apiserver as installed by kubeadm
* `kubeadm`: the files that kubeadm writes
* `stock_cluster`: a standalone etcd as set up by each installer
* `client`: writes objects continuously and tracks which must be recoverable
* `site`: the network, storage backends, alert receiver and clock
* `machine`: a host in private namespaces
* `systemd`: a mock systemd
* `stand_ins`: handlers for a machine's mock systemctl, journalctl and ssh
* `programs`: what the machines run other than etcd, kube-apiserver, sudo and backstay
"""
