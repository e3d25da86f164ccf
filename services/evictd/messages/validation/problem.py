"""Define `Problem`, which describes one invalid field of a message.

It is separate from `errors` so that `evictd health` need not import msgspec.
"""

from msgspec import Struct


class Problem(Struct, frozen=True, kw_only=True):
    """A validation failure: the field's path in the JSON message, and why it is invalid.

    `code` identifies the rule for callers that need to distinguish failures. Validators return all
    problems instead of stopping at the first.
    """

    field: str
    reason: str
    code: str = ""
