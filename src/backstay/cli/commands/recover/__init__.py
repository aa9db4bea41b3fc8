"""`backstay recover`: the command, its texts, and distributions that reset their etcd themselves."""
