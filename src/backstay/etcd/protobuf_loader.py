"""Create protobuf message classes lazily for the generated modules in `etcd/pb/`.

The Python modules that protoc generates create all classes at import time, although a short command needs only a few.
The modules in `etcd/pb/` therefore contain only the serialised descriptors, which this module passes to protobuf.
"""

import sys
from collections.abc import Callable
from typing import Any

# Import these two modules first. protobuf's C extension would import them itself, but can crash if Ctrl-C interrupts
# that import.
import google.protobuf.descriptor_pb2
import google.protobuf.internal.well_known_types  # noqa: F401 - imported only to be loaded
from google.protobuf.internal import api_implementation
from google.protobuf.message import Message
lazy from google.protobuf import descriptor_pool
lazy from google.protobuf.descriptor import Descriptor, FileDescriptor
lazy from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper
lazy from google.protobuf.message_factory import GetMessageClass

_fast: Any = getattr(api_implementation, "_c_module", None)
"""protobuf's C extension, or `None` if only the pure Python implementation is installed."""
_classes: dict[str, type[Message]] = {}
"""The message classes by full name. These references keep the classes alive so that protobuf can look them up again."""


def described(module: str, file: bytes) -> tuple[FileDescriptor, Callable[[str], Any]]:
    """Register a serialised `.proto` file, and return its descriptor and a `__getattr__` function for `module`. Any
    files that it imports must be registered first.
    """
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
    """Return the class for a message, creating it on first use along with the classes of its fields, which protobuf also needs."""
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
