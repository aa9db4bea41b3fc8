"""Ten broken clusters to practise on. Each uses one directory and only loopback addresses. A judge checks the repair.

lab, labs/          the definition of a lab, and the ten labs
practice, current   a learner's labs: begin, pause, resume, check; with `notes/` and `practice`
cluster/            the broken cluster: files, processes and a control plane, all children of the lab's `supervisor`
isolation/          keeps commands in a lab from reaching anything outside it
shell, tools/       the learner's shell, and the programs that replace real ones
judging, reading    how the judge decides, and how it reads files
proving             solves labs with their reference solutions, for the project's tests
quiz/, course/      questions about a running etcd, and the Kubernetes cluster whose data this etcd holds
"""
