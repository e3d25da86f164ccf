"""The rules of the messages that several workers share.

The Kubernetes EvictionRequest API:

- `constants`: enum values, well-known names and evictd's differences from upstream.
- `conditions`: the Failed and TargetEvicted conditions, and the requester list.
- `metadata`: an Eviction's name, topics, labels and owner references.
- `responders`: the responder chain and its state machine.
- `targets`: whether and when a target pod terminated.
- `outcomes`: how an Eviction ended.

evictd's additions:

- `orders`, `holds` and `drains`: what the evictor and the operator ask for besides one eviction.
- `annotations`: the facts that a request carries besides its terms.
- `offender`, `cause_growth` and `victim_rules`: what messages say about the choice of victim.
- `topic_templates`: the topics on which a workload is asked to prepare.
- `older_releases`: the only place that reads a fact from the wording of a message.
"""
