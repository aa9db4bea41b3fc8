# A snapshot is read from a single member, and the surviving member has every order.
# Exit status 3 is a warning: without a quorum, backstay cannot confirm that the snapshot is up to date.
backstay snapshot save s.db --endpoints $E1 --skip-other-members || [ $? = 3 ]
# Stop all three members, and keep the surviving member's data directory.
for n in 1 2 3; do mv etcd-$n/$M/etcd.yaml etcd-$n/; done
sleep 4
mv etcd-1/var/lib/etcd etcd-1/var/lib/etcd-old
rm -rf etcd-2/var/lib/etcd etcd-3/var/lib/etcd
# Restore all members from the same file with one command.
backstay snapshot restore s.db --initial-cluster $ALL --initial-cluster-token after --all-members new
for n in 1 2 3; do mv new/etcd-$n.etcd etcd-$n/var/lib/etcd; mv etcd-$n/etcd.yaml etcd-$n/$M/; done
