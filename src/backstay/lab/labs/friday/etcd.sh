# Free up disk space first, or the restore will fail and leave an incomplete directory.
rm var/lib/crash-dump.core
# Then stop the kubelet from restarting etcd, restore into a new directory and swap it with the old one.
mv $M/etcd.yaml .
sleep 4
etcdutl snapshot restore backup/etcd-backup-1800.db --data-dir var/lib/etcd-new
mv var/lib/etcd var/lib/etcd-damaged
mv var/lib/etcd-new var/lib/etcd
mv etcd.yaml $M/
sleep 6
# Take a backup of the repaired cluster.
ctl snapshot save backup/after.db
