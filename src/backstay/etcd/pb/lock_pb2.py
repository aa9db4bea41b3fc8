"""Generated from proto/lock.proto by tools/generate_protobuf.py: do not edit."""

from backstay.etcd.pb import rpc_pb2  # its messages are used here
from backstay.etcd.protobuf_loader import described

DESCRIPTOR, __getattr__ = described(
    __name__,
    b'\n\x1bbackstay/etcd/pb/lock.proto\x12\x11backstay.v3lockpb\x1a\x1abackstay/e'
    b'tcd/pb/rpc.proto"*\n\x0bLockRequest\x12\x0c\n\x04name\x18\x01 \x01(\x0c\x12\r\n\x05lease\x18\x02 \x01(\x03'
    b'"R\n\x0cLockResponse\x125\n\x06header\x18\x01 \x01(\x0b2%.backstay.etcdserverpb.Res'
    b'ponseHeader\x12\x0b\n\x03key\x18\x02 \x01(\x0c"\x1c\n\rUnlockRequest\x12\x0b\n\x03key\x18\x01 \x01(\x0c"G\n\x0eUn'
    b'lockResponse\x125\n\x06header\x18\x01 \x01(\x0b2%.backstay.etcdserverpb.Respons'
    b'eHeaderb\x06proto3'
)
