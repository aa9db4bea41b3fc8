"""What is wrong with a cluster, and what helps. `doctor` prints the verdict, and `recover` carries it out (docs/decisions/0096).

    observe  ->  ClusterState  ->  decide(state, request)  ->  Verdict

Pure: this package opens no file, asks no member, and reads no clock. One host, `--seen`, `--hosts` and `--statefulset` are
observers. They know more or less, and all have the same rules.

state           what an observer has found: members and sources
table           `decide`
verdicts        its results; `description` has a sentence for each
member_recovery the next step for one member, if the observer has not compared the backups
membership      which members serve together, and which hosts belong to the cluster
network         which members only lack a connection to the others
writes          who has acknowledged writes that others lack, and whether a break is open
sources         the sources that no other one contains
guard           when a person must type a member's name, and which members stop first; it does not trust the verdict
source_options  the options that choose a source
"""
