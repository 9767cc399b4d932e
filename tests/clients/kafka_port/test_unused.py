"""Groups that never commit keep their starts, but do not fill a topic."""

from functools import partial

from confluent_kafka.admin import AdminClient

from kafka_port.broker import Broker, eventually, together
from kafka_port.ovens import Ovens
from kafka_port.test_groups import Reader, await_shares, commit_from_outside, committed


def test_more_throw_away_groups_than_the_limit_displace_only_each_other(broker: Broker) -> None:
    name, admin = Ovens(broker, "VGROUPS 1").name, AdminClient(broker.librdkafka())

    def visit(group: str) -> None:
        with Reader(broker, name, group_id=group) as reader:
            await_shares([reader], 1)
            assert not reader.errors

    # It would be the first to go, by its name and its single generation.
    visit("billing")
    commit_from_outside(admin, "billing", name, 0)
    for first in range(0, 1_100, 20):
        together(*(partial(visit, f"console-{number}") for number in range(first, first + 20)))
    eventually(lambda: len(broker.show(f"SHOW SUBSCRIPTIONS LIKE '{name}'")) < 1_000)
    assert committed(admin, "billing") == {(name, 0): 0}
