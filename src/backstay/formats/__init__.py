"""Encoders and decoders for etcd's file formats and other formats. They operate on buffers and do not use files, clocks
or logging.

Each module starts with a description of its layout and an example in hex. Malicious input does not cause a crash, a
hang or unbounded allocation; it results in findings or in a `FormatError` with the offset. etcd's files are described
in docs/formats/etcd-files.md.
"""
