"""Follow up on a threshold breach: attempts on processes, steering, and stops that did not help."""
