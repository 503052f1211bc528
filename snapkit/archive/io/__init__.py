"""Gets the bytes of a file: from disk or from a bucket, through age, threads and buffers."""
