# Start a second etcd from the backup and copy the keys one by one. This bypasses the API server, so on a real cluster it
# is a last resort.
etcdutl snapshot restore backup/monday.db --data-dir side
etcd --data-dir side --listen-client-urls $SIDE --advertise-client-urls $SIDE --listen-peer-urls $SIDE_PEER > side.log 2>&1 &
sleep 3
# Skip events, pods and other objects that controllers recreate automatically.
for k in $(etcdctl --endpoints $SIDE get /registry --prefix --keys-only | grep -E '/production(/|$)' |
    grep -vE '/(events|pods|replicasets|endpointslices|services/endpoints)/'); do
  etcdctl --endpoints $SIDE get $k --print-value-only | head -c -1 | ctl put $k
done
kill %1
