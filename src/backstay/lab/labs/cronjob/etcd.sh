# Remove the pipes that hide failures, and use etcdutl for the status command, which is required since etcd 3.6.
sed -i.old -e 's# *2>&1 *| *tee.*backup.log##' -e 's#etcdctl snapshot status#etcdutl snapshot status#' -e 's# *| *tee# >#' cronjob/backup.sh
# The container needs a volume with the certificates that the script uses.
sed -i -e 's#^\( *\)volumeMounts:#&\n\1- {name: pki, mountPath: /etc/kubernetes/pki/etcd}#' \
    -e 's#^\( *\)volumes:#&\n\1- {name: pki, hostPath: {path: /etc/kubernetes/pki/etcd}}#' cronjob/cronjob.yaml
kubectl create job try --from=cronjob/etcd-backup
