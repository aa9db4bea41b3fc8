# A snapshot asks one member only: the survivor has every order.
# Status 3 is a warning: without a quorum, nobody can confirm that.
backstay snapshot save s.db --endpoints $E1 --skip-other-members || [ $? = 3 ]
# Stop all three, and keep what the survivor had.
for n in 1 2 3; do mv etcd-$n/$M/etcd.yaml etcd-$n/; done
sleep 4
mv etcd-1/var/lib/etcd etcd-1/var/lib/etcd-old
rm -rf etcd-2/var/lib/etcd etcd-3/var/lib/etcd
# All members at once, from one file.
backstay snapshot restore s.db --initial-cluster $ALL --initial-cluster-token after --all-members new
for n in 1 2 3; do mv new/etcd-$n.etcd etcd-$n/var/lib/etcd; mv etcd-$n/etcd.yaml etcd-$n/$M/; done
