# What backstay knows by name, for `templates/_description.tpl`: the built-in tiers, and the files of each distribution that
# `companions` stores with a backup. A test compares the objects of each with those of `backstay deploy cronjob`.
tiers:
  development: {every: 1d, rpo: 24h}
  staging: {every: 6h, rpo: 6h}
  production: {every: 1h, rpo: 1h}
  critical: {every: 15m, rpo: 15m}
# DATA stands for the data directory of the distribution: `dataDir`, unless `cacert` is `authority` below another directory.
companions:
  kubeadm:
    dataDir: /etc/kubernetes
    authority: /certs/etcd/ca.crt
    mounts:
      DATA/certs: Directory
      /etc/kubernetes: DirectoryOrCreate
      /var/lib/kubelet/config.yaml: File
      /var/lib/kubelet/kubeadm-flags.env: File
      /var/lib/kubelet/pki: DirectoryOrCreate
  k3s:
    dataDir: /var/lib/rancher/k3s
    authority: /server/tls/etcd/server-ca.crt
    mounts:
      /etc/rancher: DirectoryOrCreate
      /etc/systemd/system: DirectoryOrCreate
      DATA/server: Directory
      DATA/agent/pod-manifests: DirectoryOrCreate
  rke2:
    dataDir: /var/lib/rancher/rke2
    authority: /server/tls/etcd/server-ca.crt
    mounts:
      /etc/rancher: DirectoryOrCreate
      /etc/systemd/system: DirectoryOrCreate
      DATA/server: Directory
      DATA/agent/pod-manifests: DirectoryOrCreate
  k0s:
    dataDir: /var/lib/k0s
    authority: /pki/etcd/ca.crt
    mounts:
      /etc/k0s: DirectoryOrCreate
      /etc/systemd/system: DirectoryOrCreate
      DATA/pki: Directory
      DATA/manifests: Directory
  kubespray:
    mounts:
      /etc/kubernetes: DirectoryOrCreate
      /etc/etcd.env: File
      /etc/ssl/etcd: Directory
      /etc/systemd/system: DirectoryOrCreate
      /var/lib/kubelet/pki: DirectoryOrCreate
  openshift:
    mounts:
      /etc/kubernetes: DirectoryOrCreate
  microk8s:
    mounts:
      /var/snap/microk8s: Directory
  etcd:
    mounts:
      /etc/systemd/system: DirectoryOrCreate
