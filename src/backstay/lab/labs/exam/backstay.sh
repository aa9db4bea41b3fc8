# backstay reads the endpoint and certificates from the manifest, and discards the snapshot if it fails verification.
backstay snapshot save opt/snapshot.db
backstay snapshot restore opt/previous.db --data-dir var/lib/etcd-restore
# The path inside the container is still /var/lib/etcd; only the host directory that is mounted there changes.
sed 's#path: /var/lib/etcd$#path: /var/lib/etcd-restore#' $M/etcd.yaml > etcd.new && mv etcd.new $M/etcd.yaml
