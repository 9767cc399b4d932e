"""Each client as a producer. Only the codec and idempotence differ from its defaults."""

import asyncio
import json
from typing import Any

import aiokafka
import confluent_kafka
import kafka

from kafka_port.broker import PATIENCE_S, Broker

HEADERS = [("site", b"north")]


def produce(client: str, broker: Broker, topic: str, key: str, count: int, codec: str | None, once: bool) -> None:
    """Sends {"v": 0} and so on, and fails unless all are acknowledged. `once` turns idempotence on."""
    values = [json.dumps({"v": number}).encode() for number in range(count)]
    idempotence = {"enable_idempotence": True} if once else {}
    if client == "kcat":
        # Without -E, kcat exits when it loses its only connection.
        args = ["-P", "-E", "-t", topic, "-k", key, "-H", "site=north", *(["-z", codec] if codec else [])]
        broker.kcat(*args, stdin=b"\n".join([*values, b""]).decode(), **idempotence)
    elif client == "confluent-kafka":
        # Small batches fill the five requests that can be in flight.
        batches = {"batch_num_messages": 50} if once else {}
        settings = broker.librdkafka(compression_type=codec or "none", **idempotence, **batches)
        assert confluent(settings, topic, key, values) == [None] * count
    elif client == "kafka-python":
        kafka_python(broker.python(compression_type=codec), topic, key, values)
    elif client == "aiokafka":
        asyncio.run(_aiokafka(broker, topic, key, values, compression_type=codec, **idempotence))
    else:
        broker.kafkajs("produce.cjs", topic, key, str(count), json.dumps({"gzip": bool(codec), "idempotent": once}))


def confluent(settings: dict[str, Any], topic: str, key: str, values: list[bytes]) -> list[str | None]:
    """The name of each record's error."""
    producer = confluent_kafka.Producer(settings)
    errors: list[Any] = []
    for value in values:
        producer.produce(topic, value, key, headers=HEADERS, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(PATIENCE_S) == 0
    return [error and error.name() for error in errors]


def kafka_python(settings: dict[str, Any], topic: str, key: str, values: list[bytes]) -> None:
    """It is idempotent by default."""
    producer = kafka.KafkaProducer(**settings)
    try:
        for sent in [producer.send(topic, value, key.encode(), HEADERS) for value in values]:
            sent.get(PATIENCE_S)
    finally:
        producer.close(1)


async def _aiokafka(broker: Broker, topic: str, key: str, values: list[bytes], **changes: Any) -> None:
    async with aiokafka.AIOKafkaProducer(**broker.python(**changes)) as producer:
        await asyncio.gather(*[await producer.send(topic, value, key.encode(), headers=HEADERS) for value in values])
