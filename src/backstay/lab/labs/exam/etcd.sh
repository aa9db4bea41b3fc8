# Saving a snapshot requires a running etcd, whereas restoring one only works with files.
ctl snapshot save opt/snapshot.db
etcdutl snapshot restore opt/previous.db --data-dir var/lib/etcd-restore
# The path inside the container is still /var/lib/etcd; only the host directory that is mounted there changes.
sed 's#path: /var/lib/etcd$#path: /var/lib/etcd-restore#' $M/etcd.yaml > etcd.new && mv etcd.new $M/etcd.yaml
