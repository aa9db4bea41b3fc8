"""Every error that backstay can raise, declared once: its code, exit status, who has to act, and the next step.

Code raises `SOME_KIND.error(what=..., where=..., why=...)`. The command line renders `what / where / why / next step`,
the exit status comes from the kind, and `backstay explain CODE` prints the meaning from this catalogue. A kind is
declared in the module of its part (`files`, `cluster`, `storage`, ...) and reached as `errors.SOME_KIND`. An error code
is stable API; its text may improve. A function never returns `False` for an integrity problem: it raises an error, or returns a
finding.

Each kind belongs to an ordinary class: `errors.SOME_KIND` is `errors.SomeKind.kind`, and `SOME_KIND.error(...)` is the same as
`SomeKind(...)`. A handler names the class: `except errors.SomeKind`.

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
from backstay.errors.kubernetes import *
from backstay.errors.labs import *
from backstay.errors.recovery import *
from backstay.errors.repository import *
from backstay.errors.server import *
from backstay.errors.storage import *
