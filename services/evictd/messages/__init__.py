"""What the messages on the bus contain, and how they are checked. Like `core`, this is pure.

- `events`: the definition of every event
- `validation`: decoding and validation
- `observations`: the meaning of a collector's samples
- `demo_detection`, `demo_samples`: the hand-written samples of demo nodes
"""
