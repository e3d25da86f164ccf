"""Which actions an operator can take, and what would follow."""
