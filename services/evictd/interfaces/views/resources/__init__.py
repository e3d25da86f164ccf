"""The rows of `evictd get` and the output of `evictd describe`."""
