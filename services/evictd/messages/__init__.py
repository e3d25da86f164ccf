"""What the messages on the bus contain, and how they are checked. Like `core`, this is pure.

- `events`: building an event from its typed data
- `validation`: decoding and validation
- `observations`: the meaning of a collector's samples
- `demo_detection`, `demo_samples`: the hand-written samples of demo nodes
"""
