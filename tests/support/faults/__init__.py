"""Fault injection for disks, network connections and concurrent writers."""
