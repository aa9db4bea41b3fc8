"""Shared fixtures and helpers for the test suite.

* `harness`: test selection, sampling and timing, and the real binaries that tests run against
* `samples`: recorded data in `tests/data`, the scripts that generate it, and the output of earlier releases
* `commands`: runs the CLI as a user would and checks the commands that it suggests
* `console`: the web console's server, its pages and a browser
* `etcd`: real and fake etcd members, their files and models of their keyspace
* `server`: starts, loads and kills the embedded server and compares it with etcd
* `backups`: repositories, change archives and the agent, with simulated backup histories
* `services`: external services and their mocks (blob stores, key management services and alert receivers)
* `faults`: fault injection for disks, connections and concurrent writers
* `hosts`: hosts in temporary root directories, their process supervisors and remote access to them
* `incidents`: outage scenarios for `doctor` and `recover`, as recorded facts, as a model and on real etcd
* `referee`: validates everything that backstay reports during a test scenario
* `kubernetes`: complete clusters and API servers, with objects, controllers and clients
"""
