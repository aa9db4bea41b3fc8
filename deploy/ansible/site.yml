# Installs and deploys backstay on the hosts in the `etcd` group. See docs/guide/fleet.md for the inventory format.
- name: Back up etcd with backstay
  hosts: etcd
  gather_facts: false
  roles: [backstay]
