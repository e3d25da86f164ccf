"""List a node's Kubernetes pods and evict them through the Eviction API.

Importing `client`, or a module that uses it, raises `InputError` unless the optional extra
`kubernetes` is installed. `pods` works without it.
"""
