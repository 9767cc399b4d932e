"""InfluxDB 1's shell and libraries, with no setting but the address and the login."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import influxdb
import pandas as pd
import pytest
from influxdb.exceptions import InfluxDBClientError

from influxql.endpoint import ROOT
from influxql.influxd import program
from influxql.pair import Pair

POINTS = [f'm,h={h} v={second}.5,n={second}i,s="{h} ä" {1_735_689_600 + second}' for second, h in enumerate("aabab")]
WINDOWS = "SELECT mean(v) FROM m WHERE time >= '2025-01-01' AND time < '2025-01-01' + 6s GROUP BY time(2s), h"


def shell(address: str, home: Path, *args: str, script: str = "") -> str:
    host, port = address.split(":")
    command = [str(program("influx")), "-host", host, "-port", port, "-username", ROOT[0], "-password", ROOT[1], *args]
    environment = os.environ | {"HOME": str(home)}
    done = subprocess.run(command, input=script, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_shell(pair: Pair, tmp_path: Path) -> None:
    pair.write(POINTS, precision="s")
    database = pair.tidemark.database
    statements = f"SELECT * FROM m; {WINDOWS}; SHOW MEASUREMENTS; SHOW TAG VALUES WITH KEY = h; SHOW FIELD KEYS"
    for args, script in [
        (["-database", database, "-execute", statements], ""),
        (["-database", database, "-format", "csv", "-precision", "rfc3339", "-execute", statements], ""),
        (["-execute", f"USE {database}\nINSERT typed,h=c v=1 5\nSELECT * FROM typed"], ""),
        (["-database", database], "SELECT count(v) FROM m"),
    ]:
        found, expected = (shell(own.address, tmp_path, *args, script=script) for own in (pair.tidemark, pair.judge))
        assert "time" in expected and found == expected


def python_session(address: str, chunk_headers: dict[str, str] | None = None) -> list[Any]:
    client = influxdb.InfluxDBClient(*address.split(":"), *ROOT, database="python")
    client.create_database("python")
    client.write_points(POINTS, "s", protocol="line")
    seen = [
        {"name": "python"} in client.get_list_database(),
        list(client.query("SELECT * FROM m").get_points()),
        list(client.query(WINDOWS, epoch="ms").get_points(tags={"h": "b"})),
        [result.raw for result in client.query("SELECT max(v) FROM m; SELECT min(n) FROM m")],
        list(client.query("SELECT v FROM m WHERE h = $h", bind_params={"h": "b"}).get_points()),
        client.get_list_measurements(),
        client.get_list_series(),
        [policy["name"] for policy in client.get_list_retention_policies()],
    ]
    reader = influxdb.InfluxDBClient(*address.split(":"), *ROOT, "python", headers=chunk_headers)
    seen.append([list(chunk.get_points()) for chunk in reader.query("SELECT v FROM m", chunked=True, chunk_size=2)])
    with pytest.raises(InfluxDBClientError, match="database not found: absent"):
        client.query("SELECT v FROM m", database="absent")
    client.delete_series(measurement="m", tags={"h": "a"})
    seen.append(list(client.query("SELECT v FROM m").get_points()))
    client.drop_measurement("m")
    seen.append(client.get_list_measurements())
    client.drop_database("python")
    return seen


def test_python(http: str, judge: str) -> None:
    # The library cannot read chunks of MessagePack, which the judge would send.
    assert python_session(http) == python_session(judge, {"Accept": "application/json"})


def test_data_frames(pair: Pair) -> None:
    times = pd.date_range("2025-01-01", periods=4, freq="s", tz="UTC", unit="ns")
    frame = pd.DataFrame({"h": list("abab"), "n": [1, 2, 3, 4], "v": [0.5, 1.5, 2.5, 3.5]}, times)
    tidemark, judge = (
        influxdb.DataFrameClient(*own.address.split(":"), *ROOT, own.database) for own in (pair.tidemark, pair.judge)
    )
    for client in (tidemark, judge):
        client.write_points(frame, "m", tag_columns=["h"])
    assert tidemark.query("SELECT * FROM m")["m"].to_dict() == frame.to_dict()
    found, expected = tidemark.query(WINDOWS), judge.query(WINDOWS)
    assert len(expected) == 2 and list(found) == list(expected)
    for key in expected:
        pd.testing.assert_frame_equal(found[key], expected[key])


def test_node(http: str, judge: str) -> None:
    def session(address: str) -> Any:
        command = [os.environ["TIDEMARK_TEST_NODE"], str(Path(__file__).with_name("session.cjs")), address]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    assert session(http) == session(judge)
