# The path of the cluster's backstay.toml on the controller. Required. Hosts with the same file and cluster are deployed together.
backstay_config: ""
# The cluster in that file, if it defines several.
backstay_cluster: ""

# The credentials of the storages, by variable name. Use a repository's own variables, such as AWS_ACCESS_KEY_ID_FOR_FAR, so
# that a changed value replaces the saved one. Keep them in Ansible Vault.
backstay_credentials: {}

# The recovery kit, which is needed only to create a repository or admit a host, and never leaves the controller.
# Specify either the path of its file, or its text (from Ansible Vault, for example).
backstay_recovery_kit: ""
backstay_recovery_kit_text: ""
# The public keys that can read new repositories, as LABEL=age1... By default, the readers of the kit's other repositories.
backstay_recipients: []

# A .deb, .rpm or .tar.gz of backstay: a path on the controller, or a URL. If it is empty, backstay must already be installed.
backstay_package: ""
# The checksum of a package at a URL, such as sha256:0123...
backstay_package_checksum: ""
# Where the package is kept, where a .tar.gz is unpacked, and where its program is linked.
backstay_cache_dir: /var/cache/backstay-packages
backstay_install_dir: /opt/backstay
backstay_bin_dir: /usr/local/bin
# Whether the installation needs privilege escalation.
backstay_become: true

# The backstay program on the controller. It must have the same version as the package.
backstay_program: backstay
