"""Detect blocking calls on the event loop."""

from blockbuster import BlockBuster


def build_detector() -> BlockBuster:
    """Allow the import hook of the coverage report to access files, like Python's own importer."""
    detector = BlockBuster()
    for function in detector.functions.values():
        function.can_block_in("slipcover/importer.py", ("find_spec", "exec_module"))
    return detector
