galaxy_info:
  role_name: backstay
  author: The backstay authors
  description: Installs backstay on etcd hosts and enables scheduled backups
  license: Apache-2.0
  min_ansible_version: "2.22"
dependencies: []
