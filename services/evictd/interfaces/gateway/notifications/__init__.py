"""Notify the operator of what evictd has done, and of what needs attention.

An event passes through these modules:

1. `selection` decides whether it is news, and `wording` puts it into words. The result is a Notice.
2. `outbox` keeps the notices of one URL until their turn, and `saved_notices` across a restart.
3. `messages` combines the notices of one incident, and leaves out what is no longer true.
4. `apprise_process` sends the message.

A lasting state takes another first step. `problem_watch` passes each node's open problems to
`alarms`, which makes a Notice of each difference from what has been sent.

- A *notice* is one occurrence, in parts that a later one can replace.
- Its *topic* is what it concerns, usually a workload. It is not an MQTT topic.
- An *incident* consists of the waiting notices with the same node and topic.
- An *alarm* records that the operator knows of an urgent problem, until its *all-clear*.
- The *situation* is what holds on the nodes when a message is sent.

Read `notices` first, then `notifier`, which connects these modules to the gateway.
"""
