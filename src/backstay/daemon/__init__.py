"""The process behind `backstay run`: it starts `backups.agent` with the settings of backstay.toml, under a lock.

single_run       the phases of a run, in their order; `service` repeats them every minute
agent_run        the phases of an agent, which makes backups. `backups.agent.due` says when one is due
maintainer_run   the phases of a maintainer, which tests, merges and deletes them
base_run         what both share
alerts           sends the messages of a run
verdict          renews what `status` shows
etcd_watch       looks at the health of etcd
archive_threads  keeps the archives of a service running
"""
