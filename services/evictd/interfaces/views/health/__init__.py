"""Whether a node is protected, and what is wrong with it."""
