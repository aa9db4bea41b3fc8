"""Our own store and server: started, loaded, killed and compared with etcd."""
