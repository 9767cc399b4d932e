"""The alert rules in packaging/prometheus are valid, fire when they should, and use metrics that exist."""

import os
import re
import subprocess
from pathlib import Path

import requests

from own_server import OwnServer, eventually

DIRECTORY = Path(__file__).parent / "../../packaging/prometheus"
RULES = (DIRECTORY / "alerts.yml").read_text()
CASE_FILES = ["alerts_test.yml", "alerts_week_test.yml"]
CASES = "".join((DIRECTORY / name).read_text() for name in CASE_FILES)


def promtool(*arguments):
    subprocess.run([os.environ["TIDEMARK_TEST_PROMTOOL"], *arguments], cwd=DIRECTORY, check=True)


def test_each_rule_is_valid_and_fires():
    promtool("check", "rules", "--lint-fatal", "alerts.yml")
    promtool("test", "rules", *CASE_FILES)
    assert set(re.findall(r"alert: (\w+)", RULES)) == set(re.findall(r'alertname="(\w+)"', CASES))


def test_each_rule_links_to_its_entry_in_the_runbook() -> None:
    alerts = re.findall(r"alert: (\w+)", RULES)
    entries = (DIRECTORY / "../../docs/runbook.md").read_text().split("\n## ")[1:]
    assert [entry.split()[0] for entry in entries] == alerts
    assert [entry for entry in entries if "**Check:**" not in entry or "**Do:**" not in entry] == []
    assert re.findall(r"runbook: docs/runbook.md#(\w+)", RULES) == [alert.lower() for alert in alerts]


def series(text):
    """Each metric with its labels. Only labels from a fixed set keep their value."""
    for name, labels in re.findall(r"\b(tidemark_\w+)(\{.*\})?", text):
        yield name, None, None
        for label, value in re.findall(r'(\w+)="([^"]*)"', labels):
            if label not in ("job", "instance"):
                yield name, label, value if label in ("state", "outcome", "le") else None


def test_the_server_exports_every_metric_and_label(tmp_path, monkeypatch, http):
    monkeypatch.setenv("TIDEMARK_CLUSTER_SECRET", "0123456789abcdef")
    with OwnServer(tmp_path / "data") as server:
        for statement in [
            "CREATE DATABASE d VGROUPS 1",
            "CREATE TABLE d.t (ts TIMESTAMP, v INT)",
            "CREATE TOPIC p AS SELECT * FROM d.t",
            f"CREATE INTEGRATION hook TYPE HTTP FROM TOPIC p WITH ('restEndpointUrl' = 'http://{http}/ping')",
            f"CREATE INTEGRATION away TYPE HTTP FROM TOPIC p WITH ('restEndpointUrl' = 'http://{http}/ping')",
            "DISABLE INTEGRATION away",
            "ALTER QUEUE Main BIND TOPIC p",
            "INSERT INTO d.t VALUES (now, 1)",
            # Only a closed segment has an expiry.
            "FLUSH DATABASE d",
        ]:
            result = requests.post(f"http://{server.http}/rest/sql", statement, auth=("root", "taosdata")).json()
            assert result["code"] == 0, result

        def exports_all():
            missing = set(series(RULES + CASES)) - set(series(requests.get(f"http://{server.http}/metrics").text))
            # This server has no certificate. tests/it/security/reload.rs checks that metric.
            missing = {found for found in missing if found[0] != "tidemark_certificate_expiry_timestamp_seconds"}
            print("missing:", missing)
            return not missing

        eventually(exports_all)
