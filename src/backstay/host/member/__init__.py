"""A common interface for inspecting and controlling an etcd member on this host, used by `doctor`, its repairs and
`recover`.

    interface      `HostMember`: inspect, stop, start, read the log output, replace the data
    find           returns the member for an installation, or for the components in a plan
    static_pod     a member run by the kubelet; `kubelet` checks whether it can start pods
    unit           a member run by systemd
    k0s            a member run by a k0s controller
    container      a member run by Docker
    pod            a member in a StatefulSet
    hold_file      prevents etcd from starting in a container or pod
    manual         a member that the operator stops and starts manually
    unmanaged      a member that backstay can only inspect
    processes      determines whether a process uses a member's data directory
    data_dir_swap  swaps two directories so that an interrupted swap can be completed or undone
"""
