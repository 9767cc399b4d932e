"""The database of the manual's example: ovens, and a topic of the readings that are too hot."""

from collections.abc import Iterable

from kafka_port.broker import Broker
from kafka_port.consumers import Message

TABLES = 8
START_MS = 1_700_000_000_000


class Ovens:
    """The database and its topic have the same name."""

    def __init__(self, broker: Broker, options: str = "VGROUPS 2") -> None:
        self.name = name = broker.new_database(options)
        broker.sql(f"CREATE STABLE {name}.ovens (ts TIMESTAMP, celsius INT) TAGS (line INT)")
        broker.sql(f"CREATE TOPIC {name} AS SELECT ts, tbname, celsius FROM {name}.ovens WHERE celsius > 200")

    def write(self, broker: Broker, readings: Iterable[int]) -> None:
        """One statement. A reading determines its table and its timestamp."""
        into = f"{self.name}.oven{{0}} USING {self.name}.ovens TAGS ({{0}}) VALUES ({{1}}, {{2}})"
        broker.sql("INSERT INTO " + " ".join(into.format(c % TABLES, START_MS + c, c) for c in readings))


def celsius(messages: Iterable[Message]) -> list[int]:
    return [message.value["celsius"] for message in messages]
