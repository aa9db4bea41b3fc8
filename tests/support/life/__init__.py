"""The test of a whole life: an installation is followed through weeks of ordinary events and accidents.

plans         draws a set-up and its events from a seed
promises      plays a plan, and holds backstay to its four promises
footprint     what backstay may take from a machine, and leave there
events        what can happen, and what the user does then
installation  README's set-up, and the way back after all machines are lost
user          types the manual's commands, and pastes those that backstay prints
cluster       etcd and kube-apiserver as kubeadm installs them
kubeadm       the files that kubeadm writes
stock_cluster etcd alone, as each installer leaves it
client        writes objects all the time, and knows what must come back
site          the network, the storages, the receiver of alerts, and the clock
machine       a host in private namespaces
systemd       stands in for systemd
stand_ins     answers a machine's systemctl, journalctl and ssh
programs      what the machines run besides etcd, kube-apiserver, sudo and backstay
"""
