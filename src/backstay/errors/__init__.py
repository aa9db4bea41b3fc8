"""The catalogue of backstay's errors. Each error is declared once, with its code, exit status, responsible party and
suggested next step.

Each error is a class in the module for its area (`files`, `cluster`, `storage`, ...). Code raises
`errors.BlobExists(what, where=..., why=...)` and catches `errors.BlobExists`. The CLI prints these fields and the next
step, then exits with the status in the class's `kind`. `backstay explain CODE` prints the meaning. Error codes are a
stable API, but their messages may change. Functions report integrity problems by raising an error or returning a
finding, never by returning `False`.

The exit statuses here are specific to backstay (docs/reference/exit-codes.md). For commands that use etcd's exit
statuses instead (`snapshot save|status|restore`, `hashkv`), the CLI translates them.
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
