"""Generated from proto/kv.proto by tools/generate_protobuf.py: do not edit."""

from backstay.etcd.protobuf_loader import described

DESCRIPTOR, __getattr__ = described(
    __name__,
    b'\n\x19backstay/etcd/pb/kv.proto\x12\x0fbackstay.mvccpb"u\n\x08KeyValue\x12\x0b\n\x03'
    b'key\x18\x01 \x01(\x0c\x12\x17\n\x0fcreate_revision\x18\x02 \x01(\x03\x12\x14\n\x0cmod_revision\x18\x03 \x01(\x03\x12\x0f\n\x07'
    b'version\x18\x04 \x01(\x03\x12\r\n\x05value\x18\x05 \x01(\x0c\x12\r\n\x05lease\x18\x06 \x01(\x03"\xac\x01\n\x05Event\x12.\n\x04typ'
    b'e\x18\x01 \x01(\x0e2 .backstay.mvccpb.Event.EventType\x12%\n\x02kv\x18\x02 \x01(\x0b2\x19.back'
    b'stay.mvccpb.KeyValue\x12*\n\x07prev_kv\x18\x03 \x01(\x0b2\x19.backstay.mvccpb.KeyV'
    b'alue" \n\tEventType\x12\x07\n\x03PUT\x10\x00\x12\n\n\x06DELETE\x10\x01b\x06proto3'
)
