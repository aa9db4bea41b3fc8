# Try to restore each file. `expected sha256` indicates corruption, whereas `missing hash` only means that it has no SHA-256.
for f in backup/*.db; do etcdutl snapshot restore $f --data-dir trial-$(basename $f .db) || true; done
# 06.db has no SHA-256 because it was copied from a stopped etcd. This is the only case in which you should skip the check.
etcdutl snapshot restore backup/06.db --skip-hash-check --data-dir var/lib/etcd
mv etcd.yaml kube-apiserver.yaml $M/
