"""Ten broken clusters to practise on. Each uses one directory and only loopback addresses. A judge checks the repair.

definition, labs/    the definition of a lab, and the ten labs
lifecycle, current   a learner's labs: begin, pause, resume, check; `state/` keeps them between two commands
cluster/             the broken cluster: files, processes and a control plane, all children of the lab's `supervisor`
isolation/           keeps commands in a lab from reaching anything outside it
shell, tools/        the learner's shell, and the programs that replace real ones
judge, store_files   how the judge decides, and how it reads files
reference_solutions  solves labs with their reference solutions, for the project's tests
quiz/, course/       questions about a running etcd, and the Kubernetes cluster whose data this etcd holds
"""
