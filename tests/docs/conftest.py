"""The scenes replace `SYSTEM_STATE`. A module that was first imported during a scene would keep that value for later tests."""

import backstay.cli.commands.doctor
import backstay.cli.commands.recover.command
import backstay.cli.remote_session
import backstay.remote.statefulset.job
import backstay.resolve.recovery.own_backups  # noqa: F401
