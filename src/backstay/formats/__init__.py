"""Encoders and decoders for etcd's file formats and the other formats that backstay uses. They operate on buffers and
do not use files, clocks or logging.

Malicious input does not cause a crash, a hang or unbounded memory allocation. It normally results in findings or in a
`FormatError` with the offset. etcd's files are described in docs/formats/etcd-files.md.
"""
