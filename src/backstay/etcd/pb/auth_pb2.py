"""Generated from proto/auth.proto by tools/generate_protobuf.py: do not edit."""

from backstay.etcd.protobuf_loader import described

DESCRIPTOR, __getattr__ = described(
    __name__,
    b'\n\x1bbackstay/etcd/pb/auth.proto\x12\x0fbackstay.authpb"%\n\x0eUserAddOpt'
    b'ions\x12\x13\n\x0bno_password\x18\x01 \x01(\x08"g\n\x04User\x12\x0c\n\x04name\x18\x01 \x01(\x0c\x12\x10\n\x08password\x18'
    b'\x02 \x01(\x0c\x12\r\n\x05roles\x18\x03 \x03(\t\x120\n\x07options\x18\x04 \x01(\x0b2\x1f.backstay.authpb.User'
    b'AddOptions"\x8c\x01\n\nPermission\x122\n\x08permType\x18\x01 \x01(\x0e2 .backstay.authp'
    b'b.Permission.Type\x12\x0b\n\x03key\x18\x02 \x01(\x0c\x12\x11\n\trange_end\x18\x03 \x01(\x0c"*\n\x04Type\x12\x08\n'
    b'\x04READ\x10\x00\x12\t\n\x05WRITE\x10\x01\x12\r\n\tREADWRITE\x10\x02"H\n\x04Role\x12\x0c\n\x04name\x18\x01 \x01(\x0c\x122\n\rk'
    b'eyPermission\x18\x02 \x03(\x0b2\x1b.backstay.authpb.Permissionb\x06proto3'
)
