"""Replays the frames of the Node, Java and Go connectors on `/rest/tmq`, and checks that no commit skips a row."""

import struct

import pytest

from own_server import eventually
from ws_frames import ROOT, Socket, decode_block, decode_payload

TABLES = ["a", "bb", "ccc"]
# Members leave only when they say so or their socket closes.
NO_TIMEOUT = {"session_timeout_ms": "1800000"}
# What `@tdengine/websocket` 3.5.0 sends with its defaults.
NODE = {
    "connector": "nodejs-ws-v3.5.0-ncid000",
    "offset_rest": None,
    "auto_commit": "true",
    "auto_commit_interval_ms": "5000",
    "config": {},
}


@pytest.fixture
def db(sql, new_database):
    """A database of one vgroup, with a topic of the same name."""
    name = new_database("VGROUPS 1")
    sql(f"CREATE STABLE {name}.st (ts TIMESTAMP, v INT) TAGS (t INT)")
    sql(f"CREATE TOPIC {name} AS DATABASE {name}")
    yield name
    sql(f"DROP TOPIC FORCE {name}")


def subscribe(http, topic, **args):
    return Socket(http, "/rest/tmq").subscribe(topic, **NO_TIMEOUT | args)


def write(sql, db, tables):
    """Writes one WAL record for each vgroup. Names of different lengths cannot share a poll reply."""
    sql("INSERT INTO " + " ".join(f"{db}.{table} USING {db}.st TAGS (1) VALUES (1, 1)" for table in tables))


def read_tables(socket, polls):
    return sorted(block.table for _ in range(polls) for block in socket.blocks(socket.poll()))


def offset(socket, action, message):
    ids = [{"topic": message["topic"], "vgroup_id": message["vgroup_id"], "vgroupId": message["vgroup_id"]}]
    return socket.ok(action, topic_vgroup_ids=ids)[action][0]


def test_every_fetch_form_returns_the_same_block(http, sql, db):
    sql(f"INSERT INTO {db}.d1 USING {db}.st TAGS (1) VALUES (1700000000000, 7) (1700000000001, NULL)")
    socket = subscribe(http, db, connector="go-ws-v3.7.8", client_id="", snapshot_enable="", config=None)
    message = socket.poll(message_id=0)
    assert message.items() >= {"topic": db, "database": db, "message_type": 1, "message_id": 1}.items()
    frame = socket.call("fetch_raw_data", req_id=4, message_id=1)
    # Without the timing and the two offsets.
    assert frame[:18] + frame[26:61] + frame[79:] == bytes.fromhex(
        """ffffffffffffffff 0800000000000000 0100 0400000000000000 00000000 00000000 0100000000000000 0100 96000000
        64 12000000 01000000 01 01 5b 0100000000000000 0000000000000002 00 00
        02000000 49000000 02000000 02000000 00000080 0000000000000000 09 08000000 04 04000000 10000000 08000000
        00 0068e5cf8b010000 0168e5cf8b010000 40 07000000 00000000 00
        04 00 09 01 10 02 03 747300 04 01 08 04 02 7600 03 643100 0000000000000000"""
    )
    assert socket.call("fetch_raw", req_id=5, message_id=1)[8:] == struct.pack("<3QIH", 5, 1, 3, 150, 1) + frame[56:]
    announced = socket.ok("fetch", message_id=1)
    assert announced.items() >= {"completed": False, "table_name": "d1", "rows": 2, "fields_types": [9, 4]}.items()
    assert decode_block(socket.call("fetch_block", message_id=1)[24:]) == decode_payload(frame[56:])[0].rows
    assert socket.ok("fetch", message_id=1)["completed"]
    socket.ok("commit", message_id=0)
    [assigned] = socket.ok("assignment", topic=db)["assignment"]
    assert assigned["begin"] < message["offset"] <= offset(socket, "committed", message) <= assigned["end"]


@pytest.mark.parametrize(
    ("args", "replies"),
    [
        ({"connector": "nodejs-ws-v3.5.0", "user": None, "password": None, "auto_commit": "true"}, ["a b", "cc", "dd"]),
        ({"app": "java", "ip": "", "config": {}}, ["a b", "cc", "dd"]),
        ({"connector": "python-ws-v0.7.0"}, ["a b cc dd"]),
    ],
)
def test_blocks_share_a_reply_only_if_the_connector_can_decode_them(http, sql, db, args, replies):
    for table in ("a", "b", "cc"):
        write(sql, db, [table])
    sql(f"CREATE TABLE {db}.dd (ts TIMESTAMP, other BOOL)")
    sql(f"INSERT INTO {db}.dd VALUES (1, true)")
    socket = subscribe(http, db, **args)
    assert [" ".join(block.table for block in socket.blocks(socket.poll())) for _ in replies] == replies


@pytest.mark.parametrize("how", ["commit", "offset", "position", "poll", "unsubscribe"])
def test_commit_inside_a_wal_record_repeats_only_that_record(http, sql, db, how):
    write(sql, db, ["earlier"])
    write(sql, db, TABLES)
    automatic = str(how in ("poll", "unsubscribe"))
    socket = subscribe(http, db, auto_commit=automatic, auto_commit_interval_ms="0")
    assert read_tables(socket, 1) == ["earlier"]
    message = socket.poll()
    assert len(socket.blocks(message)) == 1
    if how in ("offset", "position"):
        at = message["offset"] if how == "offset" else offset(socket, "position", message)
        socket.ok("commit_offset", topic=db, vgroup_id=message["vgroup_id"], offset=at)
    else:
        socket.ok(how, message_id=message["message_id"])
    if how == "poll":
        eventually(lambda: offset(socket, "committed", message) >= message["offset"])
    socket.drop()
    assert read_tables(subscribe(http, db), 3) == TABLES


def test_commit_leaves_out_a_message_that_was_only_announced(http, sql, db):
    socket = subscribe(http, db)
    write(sql, db, ["a"])
    read_tables(socket, 1)
    write(sql, db, ["b"])
    socket.poll()
    socket.ok("commit", message_id=1)
    socket.drop()
    assert read_tables(subscribe(http, db), 1) == ["b"]


def test_closed_socket_leaves_its_group_without_a_commit(http, sql, db):
    write(sql, db, ["a"])
    socket = subscribe(http, db, auto_commit="true", client_id=db)
    assert read_tables(socket, 1) == ["a"]
    assert any(db in row for row in sql("SHOW CONSUMERS"))
    socket.drop()
    eventually(lambda: not any(db in row for row in sql("SHOW CONSUMERS")))
    assert read_tables(subscribe(http, db), 1) == ["a"]


@pytest.mark.parametrize(
    ("auto_commit", "close_code", "first"),
    [("true", None, "a"), ("true", 1000, "a"), ("false", None, "a"), ("false", 1001, "a"), ("false", 1000, "bb")],
)
def test_only_an_orderly_close_without_auto_commit_forgets_the_start(http, sql, db, auto_commit, close_code, first):
    args = NODE | {"auto_commit": auto_commit, "client_id": db}
    socket = subscribe(http, db, **args)
    socket.ok("poll", blocking_time=100)
    if close_code:
        socket.ws.close(close_code)
    else:
        socket.drop()
    eventually(lambda: not any(db in row for row in sql("SHOW CONSUMERS")))
    write(sql, db, ["a"])
    socket = subscribe(http, db, **args)
    # A message that this poll announces comes again, because the next one does not name it.
    socket.ok("poll", blocking_time=100, message_id=0)
    write(sql, db, ["bb"])
    assert [block.table for block in socket.blocks(socket.poll(message_id=0))] == [first]


def test_hand_over_in_the_middle_of_a_record_loses_nothing(http, sql, new_database):
    db, tables = new_database("VGROUPS 2"), {"t" * n for n in range(1, 30)}
    sql(f"CREATE STABLE {db}.st (ts TIMESTAMP, v INT) TAGS (t INT)")
    sql(f"CREATE TOPIC {db} AS DATABASE {db}")
    write(sql, db, tables)
    # One group stops inside each vgroup's record, so one of them loses the vgroup that it is reading.
    for index in range(2):
        args = {"group_id": f"g{index}", "auto_commit": "true", "auto_commit_interval_ms": "0"}
        first, seen, message = subscribe(http, db, **args), set(), {}
        vgroup = first.ok("assignment", topic=db)["assignment"][index]["vgroup_id"]
        while message.get("vgroup_id") != vgroup:
            message = first.poll()
            seen |= {block.table for block in first.blocks(message)}
        second = subscribe(http, db, **args)
        first.ok("poll")
        first.drop()
        while seen != tables:
            seen.update(read_tables(second, 1))


def test_lost_poll_reply_is_repeated_and_seek_discards_the_rest(http, sql, db):
    write(sql, db, TABLES)
    socket = subscribe(http, db)
    assert [socket.poll(message_id=seen)["message_id"] for seen in (0, 0, 0, 1)] == [1, 1, 1, 2]
    [assigned] = socket.ok("assignment", topic=db)["assignment"]
    socket.ok("seek", topic=db, vgroup_id=assigned["vgroup_id"], offset=assigned["end"])
    write(sql, db, ["later"])
    assert socket.blocks(socket.poll(message_id=1))[0].table == "later"


def test_assignment_follows_the_client(http, sql, db):
    def assigned():
        return socket.ok("assignment", topic=db)["assignment"][0]

    write(sql, db, ["a"])
    socket = subscribe(http, db)
    start = assigned()
    assert start["offset"] == start["begin"]
    assert socket.poll()["offset"] == assigned()["offset"] == start["end"]
    socket.ok("seek", topic=db, vgroup_id=start["vgroup_id"], offset=start["begin"])
    assert assigned() == start


def test_a_consumer_is_listed_with_what_it_said(http, sql, db):
    socket = subscribe(http, db, app="listed", ip="10.0.0.8", connector="nodejs-ws-v3.5.0")
    shown = "SELECT user_ip, connector_info FROM performance_schema.perf_connections WHERE user_app = 'listed'"
    assert sql(shown) == [["10.0.0.8", "nodejs-ws-v3.5.0"]]
    socket.drop()
    eventually(lambda: sql(shown) == [])


def test_waiting_poll_blocks_nothing(http, sql, db):
    socket = subscribe(http, db)
    socket.send("poll", req_id=1, blocking_time=-1)
    assert socket.ws.ping().wait(60)
    socket.ok("commit", req_id=1)
    socket.send("poll", req_id=2, blocking_time=2**63 - 1)
    assert socket.receive().items() >= {"req_id": 1, "have_message": False}.items()
    write(sql, db, ["a"])
    assert socket.receive().items() >= {"req_id": 2, "have_message": True}.items()


def test_order_of_actions(http, sql, db):
    socket = Socket(http, "/rest/tmq")
    reply = socket.call("committed")
    assert reply.items() >= {"code": 0xFFFF, "committed": []}.items() and "no subscription" in reply["message"]
    assert socket.call("subscribe", group_id="g", topics=[db])["code"] == 0x0357
    assert socket.call("subscribe", topics=[db], **ROOT)["code"] == 0x0118
    assert socket.call("subscribe", group_id="g", topics=["missing"], **ROOT)["code"] == 0x03E1
    socket.subscribe(db)
    assert socket.call("subscribe", topics=[db])["message"] == "tmq should have unsubscribed first"
    assert b"message has been freed" in socket.call("fetch_raw_data", message_id=1)
    socket.ok("unsubscribe")
    assert socket.ok("list_topics")["topics"] == []
    for action in ("poll", "commit"):
        reply = socket.call(action)
        assert reply["code"] == 0x4017 and "no subscription" in reply["message"]
    socket.ok("unsubscribe")
    write(sql, db, ["a"])
    socket.ok("subscribe", topics=[db])
    assert read_tables(socket, 1) == ["a"]
    assert "not equal" in socket.call("fetch_raw", message_id=9)["message"]


@pytest.mark.parametrize("meta", ["WITH", "ONLY"])
@pytest.mark.parametrize("batch", ["", "1"])
def test_meta_json(http, sql, new_database, meta, batch):
    db, text = new_database("VGROUPS 1 PRECISION 'ns'"), '<a&b> \u2028 "q" \x01\t'
    sql(f"CREATE TOPIC {db} {meta} META AS DATABASE {db}")
    tags = "s NCHAR(30), i BIGINT, d DOUBLE, z DOUBLE, missing INT, t TIMESTAMP"
    sql(f"CREATE STABLE {db}.st (ts TIMESTAMP, v INT) TAGS ({tags})")
    time = 1709251199123456789
    sql(f"INSERT INTO {db}.d USING {db}.st TAGS ('{text}', {2**63 - 1}, 0.1, -0.0, NULL, {time}) VALUES ({time}, 1)")
    sql(f"ALTER TABLE {db}.d SET TAG i = 1")
    socket, events, rows = subscribe(http, db, enable_batch_meta=batch, connector="go-ws"), [], []
    while len(events) < 3:
        message = socket.poll()
        data = socket.ok("fetch_json_meta", message_id=message["message_id"])["data"]
        events += data["metas"] if batch else [data]
        if message["message_type"] == 3:
            rows += [(block.precision, *block.rows) for block in socket.blocks(message)]
    assert [event["type"] for event in events] == ["create", "create", "alter"]
    assert [tag["value"] for tag in events[1]["tags"]] == [f'"{text}"', 2**63 - 1, 0.1, -0.0, time]
    assert rows == ([(2, (time, 1))] if meta == "WITH" else [])


def test_node_does_not_loop_on_a_meta_message(http, sql, new_database):
    db = new_database("VGROUPS 1")
    sql(f"CREATE TOPIC {db} WITH META AS DATABASE {db}")
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, v INT)")
    sql(f"INSERT INTO {db}.t VALUES (1, 1)")
    socket = subscribe(http, db)
    assert [socket.poll(message_id=0)["message_type"] for _ in range(3)] == [2, 2, 1]


@pytest.mark.parametrize(("connector", "kinds"), [(NODE["connector"], {1}), ("python-ws-v0.7.0", {1, 3})])
def test_a_meta_backlog_comes_in_messages_that_the_connector_reads(http, sql, new_database, connector, kinds):
    db = new_database("VGROUPS 1")
    sql(f"CREATE TOPIC {db} WITH META AS DATABASE {db}")
    sql(f"CREATE STABLE {db}.st (ts TIMESTAMP, v INT) TAGS (t INT)")
    for n in range(30):
        sql(f"INSERT INTO {db}.d{n % 10} USING {db}.st TAGS (1) VALUES ({n}, {n})")
    # A table's creation ends the backlog.
    sql(f"CREATE TABLE {db}.fin (ts TIMESTAMP, v INT)")
    socket, seen, tables, values = subscribe(http, db, connector=connector), 0, {}, []
    while ["fin"] not in tables.values():
        message = socket.poll(message_id=seen)
        if message["message_type"] != 1:
            event = socket.ok("fetch_json_meta", message_id=message["message_id"])["data"]
            tables[message["message_id"]] = [table["tableName"] for table in event.get("createList") or [event]]
        if message["message_type"] in kinds:
            seen = message["message_id"]
            values += [row[1] for block in socket.blocks(message) for row in block.rows]
        socket.ok("commit", message_id=0)
    assert sorted(values) == list(range(30))
    assert sum(tables.values(), []) == ["st", *(f"d{n}" for n in range(10)), "fin"]


def test_commit_inside_a_snapshot_message_repeats_that_message(http, sql, db):
    write(sql, db, TABLES)
    socket = subscribe(http, db, snapshot_enable="true")
    message = socket.poll()
    assert len(socket.blocks(message)) == 1
    assert message["offset"] == 0x80004006 - 2**32
    vgroup = {"topic": db, "vgroup_id": message["vgroup_id"]}
    for action in ("assignment", "position", "committed", "seek", "commit_offset"):
        assert socket.call(action, **vgroup, offset=1, topic_vgroup_ids=[vgroup])["code"] == 0x4006, action
    socket.ok("commit", message_id=message["message_id"])
    socket.drop()

    socket = subscribe(http, db, snapshot_enable="true")
    assert read_tables(socket, 3) == TABLES
    write(sql, db, ["later"])
    message = socket.poll()
    assert [block.table for block in socket.blocks(message)] == ["later"]
    socket.ok("commit", message_id=message["message_id"])
    assert offset(socket, "committed", message) >= message["offset"] > 0


def test_a_forced_drop_of_one_topic_is_reported_once_and_the_other_continues(http, sql, db):
    sql(f"CREATE TOPIC {db}_gone AS DATABASE {db}")
    socket = Socket(http, "/rest/tmq")
    socket.ok("subscribe", topics=[db, f"{db}_gone"], group_id="g", offset_rest="earliest", **ROOT)
    sql(f"DROP TOPIC FORCE {db}_gone")
    notice = socket.call("poll", blocking_time=30_000)
    assert notice["code"] == 0x4009 and f"topic={db}_gone" in notice["message"], notice
    write(sql, db, ["a"])
    assert socket.poll()["topic"] == db
    assert socket.ok("list_topics")["topics"] == [db]
    socket.ok("commit")


def test_a_waiting_poll_reports_a_removal_and_an_unread_message_comes_again(http, sql, db):
    write(sql, db, ["a"])
    socket = subscribe(http, db, group_id="g")
    message = socket.poll()
    sql(f"DROP CONSUMER GROUP FORCE g ON {db}")
    # The notice is asynchronous, so a poll that does not wait can still be empty.
    assert socket.call("poll", blocking_time=30_000, message_id=message["message_id"])["code"] == 0x03E6
    assert socket.call("poll", blocking_time=0)["code"] == 0x03E6
    assert read_tables(subscribe(http, db, group_id="g"), 1) == ["a"]


def test_a_replay_returns_the_writes_of_all_vgroups_in_their_order(http, sql, new_database):
    name = new_database("VGROUPS 4")
    sql(f"CREATE STABLE {name}.st (ts TIMESTAMP, v INT) TAGS (t INT)")
    sql(f"CREATE TOPIC {name} AS SELECT v FROM {name}.st")
    for v in range(12):
        sql(f"INSERT INTO {name}.c{v} USING {name}.st TAGS (1) VALUES (now, {v})")
    socket = subscribe(http, name, config={"enable.replay": "true", "replay.speed": "1000000"})
    values, vgroups = [], set()
    for _ in range(12):
        message = socket.poll()
        vgroups.add(message["vgroup_id"])
        values += [row[0] for block in socket.blocks(message) for row in block.rows]
    assert values == list(range(12))
    assert len(vgroups) > 1
    sql(f"DROP TOPIC FORCE {name}")


@pytest.mark.parametrize("reset", ["earliest", "none"])
def test_expired_rows_are_counted_and_fail_one_poll_without_a_reset_policy(http, sql, db, reset):
    sql(f"ALTER DATABASE {db} WAL_RETENTION_PERIOD 1 WAL_UNREAD_PERIOD 0")
    socket = subscribe(http, db, offset_rest=reset)

    def assigned():
        return socket.ok("assignment", topic=db)["assignment"][0]

    start = assigned()
    socket.ok("seek", topic=db, vgroup_id=start["vgroup_id"], offset=start["begin"])
    write(sql, db, ["a"])
    end = assigned()["end"]
    sql(f"FLUSH DATABASE {db}")

    def has_expired():
        sql(f"TRIM DATABASE {db} WAL")
        return assigned()["begin"] >= end

    eventually(has_expired)
    write(sql, db, ["bb"])
    if reset == "none":
        assert socket.call("poll", blocking_time=30_000)["code"] & 0xFFFF == 0x4007
    assert read_tables(socket, 1) == ["bb"]
    skipped = f"SELECT skipped FROM information_schema.ins_subscriptions WHERE topic_name = '{db}'"
    assert Socket(http).log_in().rows(skipped)[0][0] > 0


@pytest.mark.parametrize("action", ["seek", "commit_offset"])
def test_an_offset_below_the_wal_is_refused_only_if_a_message_was_deleted(http, sql, db, action):
    sql(f"ALTER DATABASE {db} WAL_RETENTION_PERIOD 1 WAL_UNREAD_PERIOD 0")
    write(sql, db, ["a"])
    socket, watcher = subscribe(http, db), subscribe(http, db, group_id="watcher")
    message = socket.poll()
    socket.blocks(message)
    socket.ok("commit")

    def has_expired():
        sql(f"FLUSH DATABASE {db}")
        sql(f"TRIM DATABASE {db} WAL")
        return watcher.ok("assignment", topic=db)["assignment"][0]["begin"] > message["offset"]

    eventually(has_expired)
    # The consumer learns the WAL's new start from this message, and not from `assignment`.
    write(sql, db, ["bb"])
    assert read_tables(socket, 1) == ["bb"]
    vgroup = {"topic": db, "vgroup_id": message["vgroup_id"]}
    socket.ok(action, **vgroup, offset=message["offset"])
    assert socket.call(action, **vgroup, offset=1)["code"] & 0xFFFF == 0x4007
    if action == "seek":
        assert read_tables(socket, 1) == ["bb"]


def test_a_topic_that_reads_the_clock_gets_a_note(http, sql, db):
    socket, select = Socket(http).log_in(db), "SELECT ts, v FROM st WHERE ts <="
    assert "keep the time" in socket.query(f"CREATE TOPIC {db}_now AS {select} now")["note"]
    assert "keep the time" in socket.query(f"RELOAD TOPIC {db}_now AS {select} today()")["note"]
    assert "note" not in socket.query(f"RELOAD TOPIC {db}_now AS {select} 1")
