"""Diagnose this host's etcd, report one root cause and one next step, and apply repairs, most of which can be undone.

    probes/      read the host, files and members into a single `facts` value
    subjects/    one file per subject, with its findings, the checks that report them, and its rules and advice
    vitals/      the metrics and recent log of a running etcd, and the rules that explain why it is slow
    signatures   log messages that confirm a finding; `backstay explain` uses the same table
    rules        all rules, grouped by dependency layer, and the faults that they detect
    chain        the layers that a request depends on, and the root cause search; `link_states` displays them
    diagnosis    the root cause and its advice; a healthy result also requires the cluster health assessment
    recovery     turns the health assessment into advice; `cluster_state` converts the facts into its input
    repairs/     repairs described as data, and the executor for `--fix` and `--undo`

The diagnosis works even when etcd and the API server are down. docs/guide/doctor.md lists the five rules that all
advice follows.
"""

__all__: list[str] = []
