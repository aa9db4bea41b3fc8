"""Recovery for distributions that restore their etcd with their own commands.

backstay stops nothing on such a host. It writes exactly the file or folder that the distribution's restore expects, and lists the
commands of the distribution's guide. A command that is typed twice does not damage the old data that the first run has moved aside.
The tests check the files; of the distributions, only k0s runs in them.

procedure   the types that all distributions share
prepare     recognises the distribution, and writes the snapshot
rancher     k3s and RKE2: a snapshot, the token, and the settings of a server that joins
k0s         an archive like that of `k0s backup`
openshift   a folder like that of `cluster-backup.sh`
talos       a snapshot
tar_gz      writes the archives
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
