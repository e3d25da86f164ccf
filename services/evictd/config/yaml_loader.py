"""A PyYAML loader that accepts tabs between tokens, as YAML 1.2 does."""

import yaml

LINE_END = "#\0\r\n"
"""The characters that end a line's content. PyYAML marks the end of the text with NUL."""


class Loader(yaml.SafeLoader):
    """Rejects a tab only where it would indent a block collection."""

    def scan_to_next_token(self) -> None:
        while True:
            super().scan_to_next_token()
            length = 0
            while self.peek(length) in " \t":
                length += 1
            is_indentation = self.allow_simple_key and not self.flow_level
            if not length or (is_indentation and self.peek(length) not in LINE_END):
                return
            self.forward(length)
