"""Persist each worker's state and pending actions so that they survive a crash.

`interface` defines a journal. `sqlite` implements it for the event loop, on the blocking `store`.
`integrity` detects damage, `completeness` records missed commits, and `migrations` converts what
earlier releases stored.
"""
