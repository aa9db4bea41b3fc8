"""Finds out what is wrong with the etcd of this host, names one cause and one next step, and repairs what it can undo.

    probes/      read the host, the files and the members, each with a deadline; the result is one value, `facts`
    subjects/    one subject a file: its findings, the checks that report them, and its rules with their advice
    vitals/      the metrics and the recent log of an etcd that serves, and the rules that say why it is slow
    signatures   the messages in logs that prove a finding; `backstay explain` reads the same table
    rules        all rules, by link, and the faults that they find
    chain        the links that a request needs, and the walk down to the cause; `link_states` shows them
    diagnosis    that cause with its advice; an all-clear also needs the verdict on the cluster
    recovery     that verdict as advice; `cluster_state` turns the facts into its input
    repairs/     repairs as data, and the executor of `--fix` and `--undo`

Works while etcd and the API server are down. docs/guide/doctor.md has the five rules that all advice follows.
"""

__all__: list[str] = []
