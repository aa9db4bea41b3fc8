"""The simulated kubelet of the labs, with the controls that tests need."""

from backstay.lab.cluster.kubelet import Kubelet


class ControlledKubelet(Kubelet):
    """A kubelet that a test can restart, and whose pods it can stop or kill."""

    def restart(self) -> None:
        """Forget failures and old pods, as a new process of the kubelet does; running pods keep running."""
        with self._lock:
            self._forget()

    def stop_all(self) -> None:
        """Stop every pod in an orderly way. Pause the kubelet first, or it starts them again."""
        self._end_all(kill=False)

    def kill_all(self) -> None:
        """Kill every pod, as in a power failure. Pause the kubelet first, or it starts them again."""
        self._end_all(kill=True)
