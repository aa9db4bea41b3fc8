"""What the tests build on.

harness     how tests are selected, sampled and timed, and the real programs that they run against
samples     recorded data in `tests/data`, the programs that write it, and what earlier releases did
commands    runs the command line as people do, and checks the commands that it suggests
console     the console in a test: its server, its pages and a browser
etcd        real and fake etcd members, their files, and models of their keys
server      our own store and server: started, loaded, killed and compared with etcd
backups     repositories, archives and the agent, with their histories
services    outside services and their stand-ins: blob stores, key services and receivers of alerts
faults      disks, connections and other writers that go wrong at a chosen moment
hosts       hosts on scratch roots, their supervisors, and the ways to reach them
incidents   outages for `doctor` and `recover`: as facts, as a model, and on real etcd
referee     judges all that backstay says in a story
kubernetes  whole clusters and API servers, with objects, controllers and clients
"""
