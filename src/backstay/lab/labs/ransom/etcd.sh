# An intact file can still be empty: the newest one has no keys.
for f in tape/*.db backups/*.db; do etcdutl snapshot status $f || true; done
# Clients must not connect during the repair.
mv $M/*.yaml .
sleep 4
mv var/lib/etcd var/lib/etcd-emptied
etcdutl snapshot restore backups/*-020000.db --data-dir var/lib/etcd
mv etcd.yaml $M/
sleep 5
# Delete the intruder's binding, which you can find by comparing the keys in the 02:00 backup with the keys on the tape.
ctl del /registry/clusterrolebindings/system:node-metrics
mv kube-apiserver.yaml $M/
