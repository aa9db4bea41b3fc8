"""What -v adds to a command: sentences for the user, without a timestamp. The diagnostic log gets them too."""

import logging

details_log = logging.getLogger("backstay.details")


def log_detail(sentence: str) -> None:
    """Show `sentence` on stderr if -v was given. It must not contain a value of etcd, or a secret."""
    details_log.info("%s", sentence)
