"""Apache Kafka's own consumer, with the libraries of KAFKA_HOME."""

from pathlib import Path

from kafka_port.test_starts import read_through_cuts_and_restarts


def test_defaults_on_a_quiet_topic_lose_nothing_in_a_cut_or_a_restart(tmp_path: Path) -> None:
    read_through_cuts_and_restarts(tmp_path, "java")
