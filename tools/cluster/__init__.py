"""Virtual machines with a real kubeadm control plane, for `make test-cluster`.

hypervisor.py   KVM where the host has it, and user-mode Linux elsewhere
guest.py        a running guest, and commands in it; `files/` has its agent and its settings
switch.py       the only network of the guests: it joins them to each other, and to nothing else
root.py         the files of a guest; images.py has its container images
packages.py     the .deb, the image and the chart of this checkout, and the .deb of the last release
disks.py        saved disks, each made from the one before; cache.py keeps them outside the tree
"""
