"""Find errors and probable mistakes in a type-checked configuration."""
