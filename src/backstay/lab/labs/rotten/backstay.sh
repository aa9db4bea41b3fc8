# Check each file.
for f in backup/*.db; do backstay snapshot verify $f || true; done
# 06.db has no SHA-256 because it was copied from a stopped etcd. This is the only case in which you should skip the check.
backstay snapshot restore backup/06.db --skip-hash-check --data-dir var/lib/etcd
mv etcd.yaml kube-apiserver.yaml $M/
