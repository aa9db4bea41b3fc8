apiVersion: v2
name: backstay
description: Verified etcd backups with automated restore tests, on the storage of your choice
type: application
# `make version` writes the version of backstay into both.
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.22.0-0"
keywords: [etcd, backup, disaster-recovery]
