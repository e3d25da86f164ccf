"""One module for each way of selecting a victim. `selection.victim` picks the one that applies."""
