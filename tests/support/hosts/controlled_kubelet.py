"""The simulated kubelet from the labs, extended with controls for tests."""

from backstay.lab.cluster.kubelet import Kubelet


class ControlledKubelet(Kubelet):
    """A kubelet that a test can restart, and whose pods it can stop or kill."""

    def restart(self) -> None:
        """Simulate a kubelet restart by forgetting failures and old pods. Running pods keep running."""
        with self._lock:
            self._forget()

    def stop_all(self) -> None:
        """Stop all pods gracefully. Pause the kubelet first, or it will restart them."""
        self._end_all(kill=False)

    def kill_all(self) -> None:
        """Kill all pods, as in a power failure. Pause the kubelet first, or it will restart them."""
        self._end_all(kill=True)
