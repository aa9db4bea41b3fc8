galaxy_info:
  role_name: backstay
  author: The backstay authors
  description: Installs backstay on the hosts of etcd clusters, and starts their scheduled backups
  license: Apache-2.0
  min_ansible_version: "2.22"
dependencies: []
