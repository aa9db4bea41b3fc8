"""Generated from proto/election.proto by tools/generate_protobuf.py: do not edit."""

from backstay.etcd.pb import kv_pb2  # its messages are used here
from backstay.etcd.pb import rpc_pb2  # its messages are used here
from backstay.etcd.protobuf_loader import described

DESCRIPTOR, __getattr__ = described(
    __name__,
    b'\n\x1fbackstay/etcd/pb/election.proto\x12\x15backstay.v3electionpb\x1a\x19ba'
    b'ckstay/etcd/pb/kv.proto\x1a\x1abackstay/etcd/pb/rpc.proto"=\n\x0fCampa'
    b'ignRequest\x12\x0c\n\x04name\x18\x01 \x01(\x0c\x12\r\n\x05lease\x18\x02 \x01(\x03\x12\r\n\x05value\x18\x03 \x01(\x0c"{\n\x10Ca'
    b'mpaignResponse\x125\n\x06header\x18\x01 \x01(\x0b2%.backstay.etcdserverpb.Respo'
    b'nseHeader\x120\n\x06leader\x18\x02 \x01(\x0b2 .backstay.v3electionpb.LeaderKey"'
    b'B\n\tLeaderKey\x12\x0c\n\x04name\x18\x01 \x01(\x0c\x12\x0b\n\x03key\x18\x02 \x01(\x0c\x12\x0b\n\x03rev\x18\x03 \x01(\x03\x12\r\n\x05leas'
    b'e\x18\x04 \x01(\x03"\x1d\n\rLeaderRequest\x12\x0c\n\x04name\x18\x01 \x01(\x0c"n\n\x0eLeaderResponse\x125\n\x06'
    b'header\x18\x01 \x01(\x0b2%.backstay.etcdserverpb.ResponseHeader\x12%\n\x02kv\x18\x02 '
    b'\x01(\x0b2\x19.backstay.mvccpb.KeyValue"A\n\rResignRequest\x120\n\x06leader\x18\x01 '
    b'\x01(\x0b2 .backstay.v3electionpb.LeaderKey"G\n\x0eResignResponse\x125\n\x06h'
    b'eader\x18\x01 \x01(\x0b2%.backstay.etcdserverpb.ResponseHeader"R\n\x0fProcla'
    b'imRequest\x120\n\x06leader\x18\x01 \x01(\x0b2 .backstay.v3electionpb.LeaderKey\x12'
    b'\r\n\x05value\x18\x02 \x01(\x0c"I\n\x10ProclaimResponse\x125\n\x06header\x18\x01 \x01(\x0b2%.backsta'
    b'y.etcdserverpb.ResponseHeaderb\x06proto3'
)
