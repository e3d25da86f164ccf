"""The rules of the messages that several workers share.

`constants` has the enum values and well-known names of the Kubernetes EvictionRequest API, and
evictd's differences from upstream. The rules of that API are in `evictd.rules.eviction_requests`.

evictd's additions:

- `orders`, `holds` and `drains`: what the evictor and the operator ask for besides one eviction.
- `annotations`: the facts that a request carries besides its terms.
- `cause_growth`: what messages say about the growth behind an eviction.
- `workers`: the roles that a process performs, according to its status.
- `topic_templates`: the topics on which a workload is asked to prepare.
"""
