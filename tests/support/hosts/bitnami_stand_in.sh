#!/bin/bash
# Does what the start scripts and the preStop hook of Bitnami's etcd images were seen to do with the default values of their charts.
# Usage: bitnami_stand_in.sh chart-10|charts-11-12|newest|milvus start|stop
variant=$1 data=$ETCD_DATA_DIR peer=$ETCD_INITIAL_ADVERTISE_PEER_URLS
note=${data%/*}/member_removal.log password=${ETCD_ROOT_PASSWORD:-$(cat "${ETCD_ROOT_PASSWORD_FILE:-/dev/null}")}
unset ETCD_ROOT_PASSWORD ETCD_ROOT_PASSWORD_FILE

# One endpoint for each pod that exists, counted from pod 0.
endpoints() { seq -f "etcd-%g.$ETCD_CLUSTER_DOMAIN:23790" 0 $(($(grep -c " $ETCD_CLUSTER_DOMAIN" /etc/hosts) - 1)); }
ask() { env ${password:+"ETCDCTL_USER=root:$password"} etcdctl --endpoints "${at:-$(endpoints | paste -sd,)}" "$@"; }
patiently() { for _ in {1..60}; do "$@" && return; sleep 1; done; false; }
listed_id() { ask member list | grep -F "$peer" | cut -d, -f1; }
has_id() { id=$(listed_id) && [ -n "$id" ]; }
is_healthy() {
  local healthy=0 all=0
  for at in $(endpoints); do
    all=$((all + 1))
    [[ $at != "$ETCD_NAME".* ]] && ask endpoint health && healthy=$((healthy + 1))
  done
  at=; ((2 * healthy >= all))
}
start_for_now() { etcd >/tmp/etcd.log 2>&1 & pid=$!; }
stop_again() { kill $pid; wait $pid; }
add_self() { ask member add "$ETCD_NAME" --peer-urls "$peer" >/tmp/added || exit 1; set -a; . <(grep ^ETCD_ /tmp/added); set +a; }
replace_self() { has_id && ask member remove "$id"; add_self; }
store_id() { start_for_now; sleep 3; patiently has_id && echo "$id" >"$data/member_id"; stop_again; }

# A trial start, which waits for ever if etcd writes none of these lines.
is_rejected() {
  local rejected='permanently removed|ID mismatch'
  [ "$variant" = newest ] && rejected+='|"level":"fatal"'
  start_for_now
  until grep -Eq "$rejected|established TCP streaming" /tmp/etcd.log; do sleep 0.1; done
  stop_again
  grep -Eq "$rejected" /tmp/etcd.log
}

has_passwords() { ask auth status | grep -q true; }
enable_passwords() {
  password= patiently ask member list || exit 1
  has_passwords || { local secret=$password password=; ask user add "root:$secret" && ask user grant-role root root && ask auth enable; }
}

if [ "$2" = stop ]; then
  [ "$variant" = chart-10 ] && ask member remove "$(cat "$data/member_id")" >"$note"
  exit
fi

has_data=$(ls -A "$data" 2>/dev/null)
case $variant in
  chart-10)
    if [ -z "$has_data" ]; then store_id
    elif is_healthy; then
      if grep -qs removed "$note"; then rm -rf "${data:?}"/* "$note"; add_self; store_id
      elif [ -s "$data/member_id" ]; then ask member update "$(cat "$data/member_id")" --peer-urls "$peer" || exit 1
      fi
      rm -f "$note"
    fi ;;
  charts-11-12 | newest)
    if [ -z "$has_data" ]; then ask endpoint status --cluster && replace_self
    elif is_healthy; then
      is_rejected && { rm -rf "$data"; replace_self; }
      export ETCD_INITIAL_CLUSTER_STATE=existing
    fi ;;
esac

if [ -n "$password" ] && [ "$variant" = newest ]; then
  if [ "$ETCD_NAME" = etcd-0 ] || [ "$ETCD_INITIAL_CLUSTER_STATE" != existing ]; then
    at=127.0.0.1:2379
    ETCD_LISTEN_CLIENT_URLS=http://$at start_for_now; sleep 3
    if [ "$ETCD_NAME" = etcd-0 ]; then enable_passwords; else patiently has_passwords || exit 1; fi
    stop_again
  fi
elif [ -n "$password" ] && [ "$ETCD_NAME" = etcd-0 ]; then
  start_for_now; sleep 3; enable_passwords; stop_again
fi
exec etcd
