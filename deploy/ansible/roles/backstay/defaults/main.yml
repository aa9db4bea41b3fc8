# The path of the cluster's backstay.toml on the controller. Required. Hosts with the same file and cluster are deployed together.
backstay_config: ""
# The cluster to deploy, if that file defines more than one.
backstay_cluster: ""

# Storage credentials, keyed by environment variable name. Use repository-specific variables, such as AWS_ACCESS_KEY_ID_FOR_FAR,
# so that a changed value replaces the saved one. Store them in Ansible Vault.
backstay_credentials: {}

# The recovery kit, which is needed only to create a repository or admit a host, and never leaves the controller.
# Specify either its file path or its contents (from Ansible Vault, for example).
backstay_recovery_kit: ""
backstay_recovery_kit_text: ""
# The public keys to encrypt new repositories to, as LABEL=age1... Defaults to the recipients of the kit's other repositories.
backstay_recipients: []

# The backstay package (.deb, .rpm or .tar.gz), as a path on the controller or a URL. If empty, backstay must already be installed.
backstay_package: ""
# The checksum of a package that is downloaded from a URL, such as sha256:0123...
backstay_package_checksum: ""
# Directories for the cached package, the unpacked .tar.gz and the symlink to the binary.
backstay_cache_dir: /var/cache/backstay-packages
backstay_install_dir: /opt/backstay
backstay_bin_dir: /usr/local/bin
# Whether the installation needs privilege escalation.
backstay_become: true

# The backstay binary on the controller. It must be the same version as the package.
backstay_program: backstay
