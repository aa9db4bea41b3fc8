"""Every error that backstay can raise, declared once: its code, exit status, who has to act, and the next step.

Each error is a class, declared in the module of its area (`files`, `cluster`, `storage`, ...). Code raises
`errors.BlobExists(what, where=..., why=...)` and catches `errors.BlobExists`. The command line prints these parts with the next
step and exits with the status in the class's `kind`, and `backstay explain CODE` prints the meaning. Error codes are a stable API,
but their texts may change. A function never returns `False` for an integrity problem: it raises an error or returns a finding.

The statuses here are backstay's own (docs/reference/exit-codes.md). Some commands exit with etcd's statuses instead (`snapshot
save|status|restore`, `hashkv`); the command line translates them.
"""

from backstay.errors.agent import *
from backstay.errors.archive import *
from backstay.errors.backups import *
from backstay.errors.cluster import *
from backstay.errors.command_line import *
from backstay.errors.configuration import *
from backstay.errors.files import *
from backstay.errors.kinds import BackstayError as BackstayError
from backstay.errors.kinds import ErrorKind as ErrorKind
from backstay.errors.kinds import ExitStatus as ExitStatus
from backstay.errors.kinds import Side as Side
from backstay.errors.kinds import catalogue as catalogue
from backstay.errors.kinds import error_class as error_class
from backstay.errors.kubernetes import *
from backstay.errors.labs import *
from backstay.errors.recovery import *
from backstay.errors.repository import *
from backstay.errors.server import *
from backstay.errors.storage import *
