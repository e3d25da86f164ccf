"""The disk inventory: one list of what uses each file system.

`consumers` measures, `accounting` makes the list add up, `growth` and `remedies` annotate it, and
`service` keeps it published.
"""
