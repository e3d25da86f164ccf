"""An in-memory MQTT broker, and replacements for the functions of `evictd.bus.client`.

Everything above those functions is the real code: the link, its snapshots, queues and ledger.
"""

import asyncio
from collections import deque
from contextlib import asynccontextmanager

import anyio
from aiomqtt import MqttError

from evictd.bus import Delivery
from evictd.bus.router import _compile_filters


class Wire:
    """One direction of a connection, which runs callbacks in order after a delay."""

    def __init__(self, delay_seconds):
        self._delay_seconds = delay_seconds
        self._callbacks = deque()

    def send(self, callback):
        self._callbacks.append(callback)
        asyncio.get_running_loop().call_later(self._delay_seconds, self._arrive)

    def _arrive(self):
        self._callbacks.popleft()()


class Broker:
    """Routes and retains messages. `on_publish` sees each one in the broker's order."""

    def __init__(self, on_publish):
        self.retained = {}
        self.connections = []
        self.is_running = True
        self._on_publish = on_publish

    def publish(self, topic, payload, *, retain, sender=None):
        if retain and payload:
            self.retained[topic] = payload
        elif retain:
            self.retained.pop(topic, None)

        self._on_publish(topic, payload)
        for connection in self.connections:
            connection.offer(topic, payload, retain=retain, is_own=connection is sender)

    def disconnect(self, connection, *, sends_will):
        if connection in self.connections:
            self.connections.remove(connection)
            connection.to_client.send(connection.closed.set)
            if sends_will and (will := connection.will) is not None:
                self.publish(will.topic, will.payload, retain=True)

    def crash(self, database):
        """Stop without sending any will, and keep `database` as the retained messages."""
        self.is_running = False
        self.retained = dict(database)
        for connection in tuple(self.connections):
            self.disconnect(connection, sends_will=False)


class Connection:
    """Stands in for an aiomqtt client."""

    def __init__(self, broker, will, delay_seconds):
        self.will = will
        self.to_broker = Wire(delay_seconds)
        self.to_client = Wire(delay_seconds)
        self.closed = asyncio.Event()
        self.is_killed = False
        self._broker = broker
        self._received = asyncio.Queue()
        self._handle = self._received.put_nowait
        self._subscriptions = {}
        self._keeps_flag = False
        self._update_patterns()

    def kill(self):
        """Drop the connection. What has already been written still arrives."""
        self.is_killed = True
        self.to_broker.send(lambda: self._broker.disconnect(self, sends_will=True))

    def offer(self, topic, payload, *, retain, is_own):
        if (self._own_topics if is_own else self._topics).fullmatch(topic):
            self._deliver(topic, payload, is_retained=retain and self._keeps_flag)

    def send(self, action, on_reply):
        """Have the broker run `action`, and call `on_reply` when its answer has arrived."""

        def arrive():
            if self in self._broker.connections:
                action()
                self.to_client.send(on_reply)

        if not self.is_killed:
            self.to_broker.send(arrive)

    async def call(self, action):
        answered = asyncio.Event()
        self.send(action, answered.set)
        with anyio.move_on_after(1):
            await answered.wait()
            return
        raise MqttError("no answer")

    def publish_nowait(self, topic, payload, *, retain, on_acknowledged):
        self.send(lambda: self._forward(topic, payload, retain), on_acknowledged)

    async def publish(self, topic, payload, *, retain, **_options):
        await self.call(lambda: self._forward(topic, payload, retain))

    async def subscribe(self, filters, *, no_local, listing=True, keeps_flag=False, **_options):
        def add():
            self._keeps_flag = keeps_flag
            self._subscriptions |= dict.fromkeys(filters, no_local)
            self._update_patterns()
            for pattern in (_compile_filters([name]) for name in filters if listing):
                for topic in filter(pattern.fullmatch, self._broker.retained):
                    self._deliver(topic, self._broker.retained[topic], is_retained=True)

        await self.call(add)

    async def unsubscribe(self, filters, **_options):
        def remove():
            for name in filters:
                self._subscriptions.pop(name, None)
            self._update_patterns()

        await self.call(remove)

    def ping(self):
        reply = asyncio.get_running_loop().create_future()
        self.send(lambda: None, lambda: reply.done() or reply.set_result(None))
        return reply

    async def receive(self, queue, handle):
        self._handle = queue.put
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(queue.serve, handle)
            await self.closed.wait()
            raise MqttError("the connection was closed")

    @property
    async def messages(self):
        while True:
            yield await self._received.get()

    def _forward(self, topic, payload, retain):
        self._broker.publish(topic, payload, retain=retain, sender=self)

    def _deliver(self, topic, payload, *, is_retained):
        delivery = Delivery(topic=topic, payload=payload, is_retained=is_retained)
        self.to_client.send(lambda: self.is_killed or self._handle(delivery))

    def _update_patterns(self):
        own = [name for name, no_local in self._subscriptions.items() if not no_local]
        self._topics = _compile_filters(self._subscriptions)
        self._own_topics = _compile_filters(own)


@asynccontextmanager
async def connect(broker, process, will):
    if not broker.is_running or process.is_killed:
        raise MqttError("connection refused")

    connection = Connection(broker, will, process.network_seconds)
    broker.connections.append(connection)
    process.connections.append(connection)
    try:
        yield connection
    finally:
        process.connections.remove(connection)
        connection.send(lambda: broker.disconnect(connection, sends_will=False), lambda: None)
