# Two objects are new: an order and the intruder's ClusterRoleBinding.
backstay kube diff tape/*.db backups/*-020000.db --ignore-noise || true
# Clients must not connect during the repair, so do not use `backstay recover`, which would start the API server immediately.
mv $M/*.yaml .
sleep 4
mv var/lib/etcd var/lib/etcd-emptied
backstay snapshot restore backups/*-020000.db --data-dir var/lib/etcd
mv etcd.yaml $M/
sleep 5
ctl del /registry/clusterrolebindings/system:node-metrics
mv kube-apiserver.yaml $M/
