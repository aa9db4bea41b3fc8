# Installs and deploys backstay on the hosts of the group `etcd`. docs/guide/fleet.md describes the inventory.
- name: Back up etcd with backstay
  hosts: etcd
  gather_facts: false
  roles: [backstay]
