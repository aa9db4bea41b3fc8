"""The blob store driver for S3 and compatible services, including the requests that obstore does not support."""
