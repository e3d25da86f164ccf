"""What the host adds to a request: followers, restore plans, grace cutoffs and loop counts."""
