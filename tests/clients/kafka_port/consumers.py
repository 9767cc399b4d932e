"""The five clients behind one interface. Each has its default settings, apart from the login."""

import asyncio
import contextlib
import json
import subprocess
import threading
from collections.abc import Callable
from typing import Any, NamedTuple

import aiokafka
import confluent_kafka
import kafka

from kafka_port.broker import PATIENCE_S, Broker, Failed, eventually

CLIENTS = ["kcat", "confluent-kafka", "kafka-python", "aiokafka", "kafkajs"]
POLL_MS = 100


class Message(NamedTuple):
    partition: int
    offset: int
    key: str | None
    value: dict[str, Any]
    timestamp_ms: int


class Member:
    """A member of a group that reads in the background. On exit, it commits and leaves as its client does.

    Unless it is `patient`, KafkaJS has shorter waits than by default, and kcat exits when it has no connection left.
    """

    def __init__(
        self, client: str, broker: Broker, topic: str, group: str, *, earliest: bool = False, patient: bool = False
    ) -> None:
        self.client, self.broker, self.topic, self.group, self.earliest = client, broker, topic, group, earliest
        self.patient = patient
        self.messages: list[Message] = []
        self._error: BaseException | None = None
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> "Member":
        self._thread.start()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.stop()
        self._thread.join(PATIENCE_S)
        if not failure:
            self.check()
            assert not self._thread.is_alive(), f"{self.client} does not close"

    def stop(self) -> None:
        """Begins to close, so that several members can close at once."""
        self._stop.set()

    def check(self) -> None:
        """Raises the error that has ended the client, if any."""
        if self._error:
            raise Failed(f"{self.client}: {self._error!r}") from self._error

    def wait(self, is_enough: Callable[[list[Message]], object]) -> list[Message]:
        """All messages so far, once they meet the condition."""
        try:
            eventually(lambda: self.check() or is_enough(list(self.messages)))
        except AssertionError as timeout:
            raise Failed(f"{self.client} got {len(self.messages)} messages: {self.messages[-3:]}") from timeout
        return list(self.messages)

    def _run(self) -> None:
        try:
            getattr(self, f"_{self.client.replace('-', '_')}")()
        except BaseException as error:
            self._error = error

    def _add(self, partition: int, offset: int, key: bytes | str | None, value: bytes | str, time_ms: int) -> None:
        text = key.decode() if isinstance(key, bytes) else key
        self.messages.append(Message(partition, offset, text, json.loads(value), time_ms))

    def _start_position(self) -> dict[str, str]:
        return {"auto_offset_reset": "earliest"} if self.earliest else {}

    def _kcat(self) -> None:
        flags = ["-u", "-J", *(["-E"] if self.patient else [])]
        self._follow(self.broker.start_kcat(*flags, "-G", self.group, self.topic, **self._start_position()))

    def _kafkajs(self) -> None:
        start = "earliest" if self.earliest else "latest"
        pace = "patient" if self.patient else "quick"
        self._follow(self.broker.start_kafkajs("consume.cjs", self.topic, self.group, start, pace))

    def _java(self) -> None:
        self._follow(self.broker.start_java("Consume.java", self.topic, self.group))

    def _follow(self, process: subprocess.Popen[str]) -> None:
        """Reads the JSON lines of `kcat -J` until the process ends."""
        assert process.stdout and process.stderr
        errors: list[str] = []
        logger = threading.Thread(target=errors.extend, args=[process.stderr], daemon=True)
        logger.start()
        threading.Thread(target=lambda: self._stop.wait() and process.terminate(), daemon=True).start()
        for line in process.stdout:
            found = json.loads(line)
            self._add(*(found[name] for name in ["partition", "offset", "key", "payload", "ts"]))
        logger.join(PATIENCE_S)
        if process.wait(PATIENCE_S) or not self._stop.is_set():
            raise Failed("".join(errors))

    def _confluent_kafka(self) -> None:
        consumer = confluent_kafka.Consumer(self.broker.librdkafka(group_id=self.group, **self._start_position()))
        try:
            consumer.subscribe([self.topic])
            while not self._stop.is_set():
                for m in consumer.consume(1000, POLL_MS / 1000):
                    if m.error():
                        raise confluent_kafka.KafkaException(m.error())
                    self._add(m.partition(), m.offset(), m.key(), m.value(), m.timestamp()[1])
        finally:
            consumer.close()

    def _kafka_python(self) -> None:
        consumer = kafka.KafkaConsumer(self.topic, **self.broker.python(group_id=self.group, **self._start_position()))
        try:
            while not self._stop.is_set():
                self._add_records(consumer.poll(POLL_MS))
        finally:
            consumer.close()

    def _aiokafka(self) -> None:
        async def read() -> None:
            options = self.broker.python(group_id=self.group, **self._start_position())
            async with aiokafka.AIOKafkaConsumer(self.topic, **options) as consumer:
                while not self._stop.is_set():
                    self._add_records(await consumer.getmany(timeout_ms=POLL_MS))

        asyncio.run(read())

    def _add_records(self, by_partition: dict[Any, list[Any]]) -> None:
        for records in by_partition.values():
            for r in records:
                self._add(r.partition, r.offset, r.key, r.value, r.timestamp)


def read(client: str, broker: Broker, topic: str, group: str, count: int) -> list[Message]:
    """Reads at least `count` messages as a member of `group`, from its commits or else from the beginning."""
    with Member(client, broker, topic, group, earliest=True) as member:
        member.wait(lambda messages: len(messages) >= count)
    return member.messages


def list_topics(client: str, broker: Broker) -> set[str]:
    match client:
        case "kcat":
            return _kcat_topics(broker)
        case "confluent-kafka":
            return _confluent_topics(broker)
        case "kafka-python":
            consumer = kafka.KafkaConsumer(**broker.python())
            try:
                return consumer.topics()
            finally:
                consumer.close()
        case "aiokafka":
            return asyncio.run(_aiokafka_topics(broker))
        case _:
            return set(json.loads(broker.kafkajs("topics.cjs")))


def _kcat_topics(broker: Broker) -> set[str]:
    with broker.start_kcat("-L", "-J", "-m", str(PATIENCE_S)) as kcat:
        assert kcat.stdout and kcat.stderr
        # kcat repeats a refused login until its timeout.
        for line in kcat.stderr:
            if "authentication" in line.lower():
                kcat.kill()
                raise Failed(line)
        return {topic["topic"] for topic in json.load(kcat.stdout)["topics"]}


def _confluent_topics(broker: Broker) -> set[str]:
    errors: list[confluent_kafka.KafkaError] = []
    client = confluent_kafka.Producer(broker.librdkafka() | {"error_cb": errors.append})

    def metadata() -> Any:
        client.poll(0)
        for error in errors:
            if error.code() == confluent_kafka.KafkaError._AUTHENTICATION:
                raise confluent_kafka.KafkaException(error)
        with contextlib.suppress(confluent_kafka.KafkaException):
            return client.list_topics(timeout=1)

    return set(eventually(metadata).topics)


async def _aiokafka_topics(broker: Broker) -> set[str]:
    consumer = aiokafka.AIOKafkaConsumer(**broker.python())
    try:
        await consumer.start()
        return await consumer.topics()
    finally:
        await consumer.stop()
