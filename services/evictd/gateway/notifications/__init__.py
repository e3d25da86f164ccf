"""Tell the operator what evictd has done, and what needs attention.

An event passes through these modules:

1. `selection` decides whether it is news, and `wording` puts it into words. The result is a Notice.
2. `outbox` keeps the notices of one URL until their turn, and `saved_notices` across a restart.
3. `messages` combines the notices of one incident, and leaves out what is no longer true.
4. `apprise_process` sends the message.

`notifier` connects them to the gateway.
"""
