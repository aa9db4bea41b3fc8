# This one command saves a snapshot, verifies it and only then deletes expired backups. It always keeps the last valid backup.
cat > cronjob/backup.sh <<'END'
#!/bin/sh
exec backstay snapshot rotate /backup --keep 30d
END
kubectl create job try --from=cronjob/etcd-backup
