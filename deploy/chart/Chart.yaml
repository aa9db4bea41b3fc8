apiVersion: v2
name: backstay
description: Verified backups of the cluster's etcd, stored where you choose, and the proof that they restore
type: application
# `make version` writes the version of backstay into both.
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.22.0-0"
keywords: [etcd, backup, disaster-recovery]
