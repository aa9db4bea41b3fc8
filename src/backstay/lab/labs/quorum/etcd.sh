# A snapshot is read from a single member, and the surviving member has every order.
etcdctl --endpoints $E1 snapshot save s.db
# Stop all three members, and keep the surviving member's data directory.
for n in 1 2 3; do mv etcd-$n/$M/etcd.yaml etcd-$n/; done
sleep 4
mv etcd-1/var/lib/etcd etcd-1/var/lib/etcd-old
rm -rf etcd-2/var/lib/etcd etcd-3/var/lib/etcd
# Restore each member under its own name, using the same file and the same new cluster token.
for n in 1 2 3; do
  peer=P$n
  etcdutl snapshot restore s.db --name etcd-$n --initial-cluster $ALL --initial-cluster-token after \
    --initial-advertise-peer-urls ${!peer} --data-dir etcd-$n/var/lib/etcd
done
for n in 1 2 3; do mv etcd-$n/etcd.yaml etcd-$n/$M/; done
# Alternatively, start the two empty members with --initial-cluster-state=existing, which avoids the restore. This is safe
# only if the surviving member has every acknowledged write, because empty members vote for any candidate.
