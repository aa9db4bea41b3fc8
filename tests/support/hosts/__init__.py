"""Hosts on scratch roots, their supervisors, and the ways to reach them."""
