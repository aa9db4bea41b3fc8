# Show what is using the space. `doctor` then compacts, defragments and disarms the alarm, in that order.
backstay kube top live
backstay doctor --fix --yes || true
