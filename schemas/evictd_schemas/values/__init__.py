"""The values of states, conditions and reasons, with a module for each group of messages.

A message's field is a plain `str`, so that a value which a later release adds still decodes.
"""
