"""Ten practice labs, each with a broken cluster to repair and an automated check (the judge). A lab uses one directory
and only loopback addresses.

* `definition` and `labs/` define the labs.
* `lifecycle` and `current` start, pause, resume and check a lab. `state/` persists it between commands.
* `cluster/` provides the broken cluster's files and control plane, whose processes are children of the lab's
  `supervisor`.
* `isolation/` prevents lab commands from accessing anything outside the lab.
* `shell` and `tools/` provide the learner's shell and the simulated command-line tools.
* `judge` and `store_files` evaluate the repair and read the data files.
* `reference_solutions` solves the labs for the project's tests.
* `quiz/` asks questions about a running etcd, and `course/` provides the Kubernetes cluster data that it contains.
"""
