"""Makes the classes of etcd's messages on first use, for the generated modules in `etcd/pb/`.

The modules that protoc writes for Python make all classes at once, and a short command needs few of them. So the modules in
`etcd/pb/` contain only the description of the messages, and this module passes it to protobuf.
"""

import sys
from collections.abc import Callable
from typing import Any

# The fast implementation imports these two itself, but can crash the process if Ctrl-C interrupts such an import.
import google.protobuf.descriptor_pb2
import google.protobuf.internal.well_known_types  # noqa: F401 - imported only to be loaded
from google.protobuf.internal import api_implementation
from google.protobuf.message import Message
lazy from google.protobuf import descriptor_pool
lazy from google.protobuf.descriptor import Descriptor, FileDescriptor
lazy from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper
lazy from google.protobuf.message_factory import GetMessageClass

_fast: Any = getattr(api_implementation, "_c_module", None)
"""The fast implementation; None if only the slow one is installed."""
_classes: dict[str, type[Message]] = {}
"""The classes by the full names of their messages. protobuf finds them again only as long as they exist."""


def described(module: str, file: bytes) -> tuple[FileDescriptor, Callable[[str], Any]]:
    """The description of a `.proto` file, and the `__getattr__` of its `module`. Files that it imports must be described before."""
    description: FileDescriptor = _pool().AddSerializedFile(file)

    def find(name: str) -> Any:
        if name in description.message_types_by_name:
            found: Any = _class_of(description.message_types_by_name[name])
        elif name in description.enum_types_by_name:
            found = EnumTypeWrapper(description.enum_types_by_name[name])
        else:
            values = [descriptor.values_by_name for descriptor in description.enum_types_by_name.values()]
            numbers = [value[name].number for value in values if name in value]
            if not numbers:
                raise AttributeError(f"module {module!r} has no attribute {name!r}")
            found = numbers[0]
        setattr(sys.modules[module], name, found)
        return found

    return description, find


def _pool() -> Any:
    if _fast is not None:
        return _fast.default_pool
    return descriptor_pool.Default()


def _class_of(message: Descriptor) -> type[Message]:
    """The class of a message. protobuf also needs the classes of the message's fields."""
    if message.full_name not in _classes:
        _classes[message.full_name] = _new_class(message)
        for field in message.fields:
            if field.message_type is not None:
                _class_of(field.message_type)
    return _classes[message.full_name]


def _new_class(message: Descriptor) -> type[Message]:
    if _fast is None:
        return GetMessageClass(message)
    module = message.file.name.removesuffix(".proto").replace("/", ".") + "_pb2"
    made: type[Message] = _fast.MessageMeta(message.name, (Message,), {"DESCRIPTOR": message, "__module__": module})
    return made
