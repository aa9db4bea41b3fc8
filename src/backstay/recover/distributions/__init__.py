"""Recovery for Kubernetes distributions that have their own etcd restore commands.

In these procedures, backstay does not stop any component. It writes the file or directory that the distribution's
restore command expects, and prints the commands from the distribution's documentation. Running a command twice does not
harm the old data that the first run moved aside. The tests check the generated files, but k0s is the only distribution
that they run.

* `procedure`: types shared by all distributions
* `prepare`: detects the distribution and writes the snapshot
* `rancher`: for k3s and RKE2, a snapshot, the token and the settings for a joining server
* `k0s`: an archive in the format of `k0s backup`
* `openshift`: a directory in the format of `cluster-backup.sh`
* `talos`: a snapshot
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
