"""Recovery for Kubernetes distributions that have their own etcd restore commands.

In these procedures, backstay does not stop any component. It writes the file or directory that the distribution's
restore command expects, and prints the commands from the distribution's documentation. Running a command twice does not
harm the old data that the first run moved aside. The tests check the generated files for every distribution, but run
the actual restore only on k0s.

* `procedure`: defines the types shared by all distributions
* `prepare`: detects the distribution and writes the snapshot
* `rancher`: prepares a snapshot, the token and the join settings for k3s and RKE2
* `k0s`: prepares an archive in the format of `k0s backup`
* `openshift`: prepares a directory in the format of `cluster-backup.sh`
* `talos`: prepares a snapshot
* `tar_gz`: writes the tar archives
"""

from backstay.recover.distributions.prepare import distribution_of, plan_join, prepare, stop_command
from backstay.recover.distributions.procedure import Distribution, DistributionProcedure, Step

__all__ = [
    "Distribution",
    "DistributionProcedure",
    "Step",
    "distribution_of",
    "plan_join",
    "prepare",
    "stop_command",
]
