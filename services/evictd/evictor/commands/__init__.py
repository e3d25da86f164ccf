"""Track the operator's holds, restores and forgets, and keep the holds across crashes."""
