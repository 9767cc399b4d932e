"""Offsets across crashes."""

from kafka_port.consumers import read
from kafka_port.nodes import Node
from kafka_port.ovens import Ovens


def test_offsets_stay_dense_through_kills(node: Node) -> None:
    broker = node.broker
    ovens = Ovens(broker, "VGROUPS 1")
    # The first kill comes before any client has read, and the second one while row numbers are reserved.
    ovens.write(broker, range(300, 400))
    for written in [200, 300]:
        node.restart()
        ovens.write(broker, range(200 + written, 300 + written))
        messages = read("confluent-kafka", broker, ovens.name, f"g{written}", written)
        assert [message.offset for message in messages] == list(range(written))
