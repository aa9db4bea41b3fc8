"""Real and fake etcd members, their files and models of their keyspace."""
