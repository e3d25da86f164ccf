"""Usage over time: the stored history, the periods of a baseline, and starvation."""
