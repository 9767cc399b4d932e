"""What the new cluster level changes without a new statement. To add one, subclass `Behavior` and list it below."""

import json
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from hashlib import sha256
from threading import Event

import confluent_kafka
import psycopg
import pytest
from websockets.sync.client import connect

from broker import forgetful_broker
from clients import kafka_settings, mqtt_connection, mqtt_wait
from cluster import Cluster
from nodes import NEW, OLD, PASSWORD, USER, Dnode, Release, SqlError
from waiting import PATIENCE_S, eventually, note, wait_until

TOPIC_LIMIT, GROUP_LIMIT, REPLAY_VGROUPS = 0x4004, 0x4005, 0x4013
TOPIC_EXISTS, KAFKA_MAPPING_EXISTS, BACKLOG_LOST = 0x03E0, 0x7160, 0x710B
# The format numbers of WAL segments.
PLAIN, COMPRESSED = 1, 2
START_MS = time.time_ns() // 1_000_000


class Behavior(ABC):
    """Its constructor runs on the old release."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    @abstractmethod
    def assert_old(self) -> None:
        """Runs after the upgrade, and again if the cluster has gone back."""

    @abstractmethod
    def assert_new(self) -> None:
        """Runs after FINALIZE UPGRADE, and leaves the cluster healthy."""


def subscribe(release: Release, node: Dnode, topic: str, group: str, *options: object) -> list[dict]:
    """The lines that the command prints, including those of gaps."""
    output = release.run("subscribe", topic, "--host", node.grpc, "--group", group, *options)
    return [json.loads(line) for line in output.splitlines()]


def numbers(lines: list[dict]) -> list[int | dict]:
    return [line["row"]["n"] if "row" in line else line for line in lines]


def groups(cluster: Cluster, topic: str) -> set[str]:
    return {row["consumer_group"] for row in cluster.sql(f"SHOW SUBSCRIPTIONS LIKE '{topic}'")}


class Backlog:
    """A database with one vgroup, and a group that has read only the first row. All three have the same name."""

    SEGMENTS, ROWS_PER_SEGMENT = 3, 500

    def __init__(self, cluster: Cluster, name: str, *options: str) -> None:
        self.cluster, self.name = cluster, name
        cluster.sql(f"CREATE DATABASE {name} VGROUPS 1 REPLICA 3")
        cluster.sql(f"CREATE TABLE {name}.t (ts TIMESTAMP, n INT, celsius FLOAT)")
        cluster.sql(f"CREATE TOPIC {name} AS SELECT n, celsius FROM {name}.t")
        self.vgroup = self.shown()["vgroup_id"]
        self.write_segment(range(1))
        lines = subscribe(OLD, cluster.nodes[0], name, name, "--from", "earliest", "--limit", 1, *options)
        assert numbers(lines) == [0]
        for segment in range(self.SEGMENTS):
            first = 1 + segment * self.ROWS_PER_SEGMENT
            self.write_segment(range(first, first + self.ROWS_PER_SEGMENT))

    def write_segment(self, rows: range) -> None:
        values = " ".join(f"({START_MS + n}, {n}, {n % 300 / 10})" for n in rows)
        self.cluster.sql(f"INSERT INTO {self.name}.t VALUES {values}")
        self.cluster.sql(f"FLUSH DATABASE {self.name}")

    def shown(self) -> dict:
        [row] = self.cluster.sql(f"SHOW {self.name}.VGROUPS")
        return row

    def await_format(self, nodes: list[Dnode], expected: int) -> None:
        """Of the oldest segments. Restarts close further ones."""

        def check() -> None:
            for node in nodes:
                assert node.wal_formats(self.vgroup)[: self.SEGMENTS] == [expected] * self.SEGMENTS, node

        eventually(check, (AssertionError, FileNotFoundError))

    def assert_whole(self, node: Dnode) -> None:
        """With the old command line, because applications are upgraded after the servers."""
        rows = self.SEGMENTS * self.ROWS_PER_SEGMENT
        lines = subscribe(OLD, node, self.name, self.name, "--from", "none", "--commit", "never", "--limit", rows)
        assert numbers(lines) == list(range(1, rows + 1))


class Compression(Behavior):
    """A keep version holds segments that are past their retention, so only the level keeps them plain."""

    # A vnode starts to compress 10 s after it has opened, and looks for work every 2 s.
    DUE_S = 14

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.backlog = Backlog(cluster, "marked", "--set", "enable.wal.marker=true")
        wait_until("the keep version is set", lambda: self.backlog.shown()["keep_version"])
        cluster.sql("ALTER DATABASE marked WAL_RETENTION_PERIOD 1")

    def assert_old(self) -> None:
        for node in self.cluster.running(NEW):
            time.sleep(max(0, node.ready_at_s + self.DUE_S - time.monotonic()))
        self.backlog.await_format(self.cluster.nodes, PLAIN)
        self.backlog.assert_whole(self.cluster.nodes[0])

    def assert_new(self) -> None:
        self.backlog.await_format(self.cluster.nodes, COMPRESSED)
        self.backlog.assert_whole(self.cluster.nodes[0])


class BucketRepair(Behavior):
    """A damaged data file costs the whole replica at the old level, and one time bucket at the new one."""

    REPAIRED = "tidemark_buckets_repaired_total"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE rotting VGROUPS 1 REPLICA 3 DURATION 1d")
        cluster.sql("CREATE TABLE rotting.t (ts TIMESTAMP, n INT)")
        self.rows = 0

    def damage_leader(self) -> Dnode:
        """Flips a bit in a new file of the leader, and waits until that file is gone."""
        self.rows += 1
        day_ms = 86_400_000
        time_ms = START_MS - self.rows * day_ms
        self.cluster.sql(f"INSERT INTO rotting.t VALUES ({time_ms}, 1)")
        self.cluster.sql("FLUSH DATABASE rotting")
        [(vgroup, node)] = self.cluster.vgroup_leaders("rotting").items()
        [path] = node.data.glob(f"vnode/{vgroup}/data/*_{time_ms // day_ms}_*.parquet")
        content = bytearray(path.read_bytes())
        content[10] ^= 1
        path.write_bytes(content)
        with suppress(SqlError):
            self.cluster.sql("SELECT * FROM rotting.t")

        def check() -> None:
            with suppress(FileNotFoundError):
                assert path.read_bytes() != content
            self.cluster.await_healthy()
            assert len(self.cluster.sql("SELECT * FROM rotting.t")) == self.rows

        eventually(check, (AssertionError, SqlError))
        return node

    def assert_old(self) -> None:
        assert not self.damage_leader().metric(self.REPAIRED)

    def assert_new(self) -> None:
        node = self.damage_leader()
        wait_until("the repair is counted", lambda: node.metric(self.REPAIRED))


class AbsentGroup(Behavior):
    """The old release has written its backlog and its offset."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.backlog = Backlog(cluster, "away")

    def subscription(self) -> dict:
        [row] = self.cluster.sql("SHOW SUBSCRIPTIONS LIKE 'away'")
        return row

    def assert_old(self) -> None:
        assert not self.subscription().get("held_bytes")

    def assert_new(self) -> None:
        cluster, backlog = self.cluster, self.backlog
        cluster.sql("ALTER DATABASE away WAL_UNREAD_PERIOD 86400 WAL_RETENTION_PERIOD 1")
        # Without its first segment, the log cannot be replayed on a new replica, which gets the files instead.
        wait_until("the read segment is deleted", lambda: backlog.shown()["wal_first"])
        wait_until("the others are held", lambda: self.subscription()["held_bytes"])
        backlog.await_format(cluster.nodes, COMPRESSED)

        [leader] = cluster.vgroup_leaders("away").values()
        note(f"killing {leader}, which leads the backlog's vgroup")
        leader.kill()
        cluster.mnode_leader()
        backlog.assert_whole(cluster.others(leader)[0])
        leader.start()
        cluster.await_healthy()

        cluster.sql("ALTER DATABASE away REPLICA 1")
        cluster.await_healthy()
        target = cluster.others(*cluster.vgroup_leaders("away").values())[0]
        note(f"moving the backlog's only replica to {target}")
        cluster.sql(f"REDISTRIBUTE VGROUP {backlog.vgroup} DNODE {target.id}")
        assert cluster.vgroup_leaders("away") == {backlog.vgroup: target}
        backlog.await_format([target], COMPRESSED)
        # The copy has the group's offset and the option too.
        wait_until(f"{target} holds the backlog", lambda: self.subscription()["held_bytes"])
        backlog.assert_whole(target)


class DenseOffsets(Behavior):
    """The old release would serve rows without raising the limit, so none may exist while the cluster can go back."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE dense VGROUPS 1 REPLICA 1")
        [self.vgroup] = cluster.vgroup_leaders("dense")

    def assert_old(self) -> None:
        assert not [file for node in self.cluster.nodes for file in node.data.glob("vnode/*/served*")]

    def assert_new(self) -> None:
        [node] = self.cluster.vgroup_leaders("dense").values()
        wait_until("the limit is stored", (node.data / f"vnode/{self.vgroup}/served-limit").exists)
        self.cluster.sql("DROP DATABASE dense")


class DurableEnd(Behavior):
    """The old release would not keep the file current."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE ends VGROUPS 1 REPLICA 3")
        cluster.sql("CREATE TABLE ends.t (ts TIMESTAMP, n INT)")
        [self.vgroup] = cluster.vgroup_leaders("ends")

    def assert_old(self) -> None:
        self.cluster.sql("INSERT INTO ends.t VALUES (now, 1)")
        assert not [file for node in self.cluster.nodes for file in node.data.glob("vnode/*/durable-end")]

    def assert_new(self) -> None:
        def is_stored() -> bool:
            self.cluster.sql("INSERT INTO ends.t VALUES (now, 2)")
            return any((node.data / f"vnode/{self.vgroup}/durable-end").exists() for node in self.cluster.nodes)

        wait_until("the durable end is stored", is_stored)
        self.cluster.sql("DROP DATABASE ends")


class KafkaPlace(Behavior):
    """A quiet topic, in a database that keeps nothing for its readers."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE quiet VGROUPS 1 REPLICA 3 WAL_RETENTION_PERIOD 1")
        cluster.sql("CREATE TABLE quiet.t (ts TIMESTAMP, n INT)")
        cluster.sql("CREATE TOPIC quiet AS SELECT n FROM quiet.t WHERE n > 0")

    def result_after_a_hidden_row_expires(self) -> confluent_kafka.Message:
        cluster = self.cluster
        settings = {"group.id": "quiet", "enable.auto.commit": False, "auto.offset.reset": "error"}
        with closing(confluent_kafka.Consumer(kafka_settings(cluster.nodes[0]) | settings)) as consumer:
            partition = confluent_kafka.TopicPartition("quiet", 0)
            _, partition.offset = consumer.get_watermark_offsets(partition, PATIENCE_S)
            cluster.sql("INSERT INTO quiet.t VALUES (now, 0)")
            cluster.sql("FLUSH DATABASE quiet")
            wait_until("the row expires", lambda: len(set(consumer.get_watermark_offsets(partition))) == 1)
            cluster.sql("INSERT INTO quiet.t VALUES (now, 1)")
            consumer.assign([partition])
            message = consumer.poll(PATIENCE_S)
            assert message is not None
            return message

    def assert_old(self) -> None:
        assert self.result_after_a_hidden_row_expires().error().code() == confluent_kafka.KafkaError._AUTO_OFFSET_RESET

    def assert_new(self) -> None:
        message = self.result_after_a_hidden_row_expires()
        assert message.error() is None and json.loads(message.value()) == {"n": 1}


class DefaultUnreadPeriod(Behavior):
    OPTION = "/*! WAL_UNREAD_PERIOD 604800 */"

    def definitions(self, options: str) -> list[str]:
        """Of a new database, through each node."""
        found = []
        for node in self.cluster.nodes:
            node.sql(f"CREATE DATABASE fresh VGROUPS 1 {options}")
            found.append(node.sql("SHOW CREATE DATABASE fresh")[0]["Create Database"])
            node.sql("DROP DATABASE fresh")
        return found

    def assert_old(self) -> None:
        for options in ("", self.OPTION):
            assert not [sql for sql in self.definitions(options) if "WAL_UNREAD_PERIOD" in sql]

    def assert_new(self) -> None:
        assert all(sql.endswith(self.OPTION) for sql in self.definitions(""))


class Replay(Behavior):
    """Each node leads one of the topic's vgroups, and the writes alternate between them."""

    ROWS = 36

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE replayed VGROUPS 3 REPLICA 3")
        cluster.sql("CREATE STABLE replayed.s (ts TIMESTAMP, n INT) TAGS (k INT)")
        cluster.sql("CREATE TOPIC replayed AS SELECT n FROM replayed.s")
        cluster.spread_leaders("replayed")
        for n in range(self.ROWS):
            # The timestamps run backwards, so they cannot give the order.
            cluster.sql(f"INSERT INTO replayed.t{n % 12} USING replayed.s TAGS (0) VALUES ({START_MS - n}, {n})")
        self.options = ["--from", "earliest", "--replay", "--speed", 100, "--limit", self.ROWS]

    def assert_old(self) -> None:
        for node in self.cluster.nodes:
            done = node.release.attempt("subscribe", "replayed", "--host", node.grpc, "-g", "replay", *self.options)
            assert done.returncode == 1 and hex(REPLAY_VGROUPS) in done.stderr

    def assert_new(self) -> None:
        self.cluster.spread_leaders("replayed")
        for release, node in zip((NEW, OLD, NEW), self.cluster.nodes, strict=True):
            lines = subscribe(release, node, "replayed", "replay", *self.options)
            assert numbers(lines) == list(range(self.ROWS))
            assert len({line["vgroup"] for line in lines}) == 3


class GroupLimit(Behavior):
    """The groups are empty. At the old level they must not even make room for a new one."""

    OLD_MAX = 100

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE crowded VGROUPS 1 REPLICA 3")
        cluster.sql("CREATE TOPIC crowded AS DATABASE crowded")
        self.first = self.join_all(range(self.OLD_MAX))

    def join(self, number: int) -> int:
        """Joins a group through one of the nodes, and leaves it again. Returns the error code, or 0."""
        node = self.cluster.nodes[number % len(self.cluster.nodes)]
        args = {"user": USER, "password": PASSWORD, "group_id": f"g{number}", "topics": ["crowded"]}
        with connect(f"ws://{node.addresses['http']}/rest/tmq", proxy=None, open_timeout=PATIENCE_S) as socket:
            for action in ("subscribe", "unsubscribe"):
                socket.send(json.dumps({"action": action, "args": args}))
                if code := json.loads(socket.recv(PATIENCE_S))["code"]:
                    return code
        return 0

    def join_all(self, group_numbers: range) -> set[str]:
        with ThreadPoolExecutor(16) as pool:
            assert set(pool.map(self.join, group_numbers)) == {0}
        return {f"g{number}" for number in group_numbers}

    def assert_old(self) -> None:
        assert [self.join(self.OLD_MAX + index) for index in range(3)] == [GROUP_LIMIT] * 3
        assert groups(self.cluster, "crowded") == self.first

    def assert_new(self) -> None:
        # The first groups are empty, so they may have been removed since the finalization.
        joined = self.join_all(range(self.OLD_MAX + 3))
        assert groups(self.cluster, "crowded") == joined


class EmptyGroup(Behavior):
    """It disappears a minute after the finalization, or after the mnode's last election."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE visited VGROUPS 1 REPLICA 3")
        cluster.sql("CREATE TABLE visited.t (ts TIMESTAMP, n INT)")
        cluster.sql("CREATE TOPIC visited AS SELECT n FROM visited.t")
        cluster.sql("INSERT INTO visited.t VALUES (now, 1)")
        for group, commit in (("committed", "end"), ("empty", "never")):
            subscribe(OLD, cluster.nodes[0], "visited", group, "--from", "earliest", "--commit", commit, "--limit", 1)

    def assert_old(self) -> None:
        assert groups(self.cluster, "visited") == {"committed", "empty"}

    def assert_new(self) -> None:
        wait_until("the empty group is gone", lambda: "empty" not in groups(self.cluster, "visited"))
        assert groups(self.cluster, "visited") == {"committed"}
        self.cluster.sql("DROP CONSUMER GROUP `empty` ON visited")


class SharedKafkaName(Behavior):
    """The old release has created the first of each pair."""

    TOPIC = "CREATE TOPIC {} AS DATABASE named"
    MAPPING = "CREATE KAFKA MAPPING {} INTO DATABASE named FORMAT LINE"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE named VGROUPS 1")
        cluster.sql(self.TOPIC.format("topic_first"))
        cluster.sql(self.MAPPING.format("mapping_first"))

    def refusal(self, statement: str) -> int:
        with pytest.raises(SqlError) as refusal:
            self.cluster.sql(statement)
        return refusal.value.code

    def assert_old(self) -> None:
        assert self.refusal(self.MAPPING.format("topic_first")) == TOPIC_EXISTS
        # Makes room, because the limit on topics is checked first.
        self.cluster.sql("DROP TOPIC topic_first")
        assert self.refusal(self.TOPIC.format("mapping_first")) == KAFKA_MAPPING_EXISTS
        self.cluster.sql(self.TOPIC.format("topic_first"))

    def assert_new(self) -> None:
        self.cluster.sql(self.MAPPING.format("topic_first"))
        self.cluster.sql(self.TOPIC.format("mapping_first"))
        for node in self.cluster.nodes:
            assert {"topic_first", "mapping_first"} <= {row["topic_name"] for row in node.sql("SHOW TOPICS")}


class KafkaCoordinator(Behavior):
    """A static member stays in its group when it closes. Then a node without the Kafka listener becomes the leader."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE joined VGROUPS 1 REPLICA 3")
        cluster.sql("CREATE TOPIC joined AS DATABASE joined")

    def fail_over(self, timeout_s: int) -> tuple[bool, bool]:
        """Whether the group can then read its offsets, and whether it still has its member."""
        cluster = self.cluster
        # Nodes campaign in a fixed order, so only two of them ever succeed each other.
        leader, other = cluster.depose_mnode_leader(), cluster.depose_mnode_leader()
        leader.closed.add("kafka")
        cluster.restart(leader, leader.release)
        settings = kafka_settings(other) | {"group.id": "joined", "enable.auto.commit": False}
        static = {"group.instance.id": "one", "session.timeout.ms": 1_800_000, "max.poll.interval.ms": 1_800_000}
        cluster.elect_mnode_leader(other)
        with closing(confluent_kafka.Consumer(settings | static)) as member:
            member.subscribe(["joined"])
            wait_until("the member has its partition", lambda: member.poll(0.1) is None and member.assignment())
        cluster.elect_mnode_leader(leader)
        with closing(confluent_kafka.Consumer(settings)) as outsider:
            try:
                [found] = outsider.committed([confluent_kafka.TopicPartition("joined", 0)], timeout_s)
                is_served = found.error is None
            except confluent_kafka.KafkaException:
                is_served = False
        has_member = any(row["consumer_group"] == "joined" for row in cluster.sql("SHOW CONSUMERS"))
        leader.closed.clear()
        cluster.restart(leader, leader.release)
        return is_served, has_member

    def assert_old(self) -> None:
        assert self.fail_over(2) == (False, False)

    def assert_new(self) -> None:
        assert self.fail_over(PATIENCE_S) == (True, True)


class SharedPayload(Behavior):
    """A session gets a large message at either level, and only the new one stores it in `_mqtt.payloads`."""

    PAYLOAD = b"x" * 100_000

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        with mqtt_connection(cluster.nodes[0], "firmware", clean_session=False) as client:
            granted = []
            client.on_subscribe = lambda _client, _data, _id, codes, _properties: granted.extend(codes)
            client.subscribe("firmware", qos=1)
            mqtt_wait(client, lambda: granted)

    def is_shared(self, mark: bytes) -> bool:
        first, second, *_ = self.cluster.nodes
        with mqtt_connection(first, "firmware-publisher") as client:
            mqtt_wait(client, client.publish("firmware", self.PAYLOAD + mark, qos=1).is_published)
        received = []
        with mqtt_connection(second, "firmware", False, lambda _c, _d, it: received.append(it.payload)) as client:
            mqtt_wait(client, lambda: self.PAYLOAD + mark in received)
        return any(row["stable_name"] == "payloads" for row in self.cluster.sql("SHOW _mqtt.STABLES"))

    def assert_old(self) -> None:
        assert not self.is_shared(b"old")

    def assert_new(self) -> None:
        assert self.is_shared(b"new")


class TopicLimit(Behavior):
    OLD_MAX, NEW_MAX = 20, 1_000

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE filled VGROUPS 1")
        # The server's own topics do not count.
        count = sum(not row["topic_name"].startswith("_") for row in cluster.sql("SHOW TOPICS"))
        for number in range(count, self.OLD_MAX):
            cluster.sql(f"CREATE TOPIC filled{number} AS DATABASE filled")

    def assert_limit(self, limit: int) -> None:
        for node in self.cluster.nodes:
            assert [int(row["value"]) for row in node.sql("SHOW VARIABLES LIKE 'tmqMaxTopicNum'")] == [limit]

    def assert_old(self) -> None:
        self.assert_limit(self.OLD_MAX)
        for node in self.cluster.nodes:
            with pytest.raises(SqlError) as refusal:
                node.sql("CREATE TOPIC surplus AS DATABASE filled")
            assert refusal.value.code == TOPIC_LIMIT

    def assert_new(self) -> None:
        self.assert_limit(self.NEW_MAX)
        for node in self.cluster.nodes:
            node.sql(f"CREATE TOPIC surplus{node.id} AS DATABASE filled")


class QueuedRetained(Behavior):
    """The packet id shows whether a message comes from the session's queue."""

    TOPIC, QUEUED_ID_MIN = "state/door", 0x8000

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        with mqtt_connection(cluster.nodes[0], "door") as client:
            mqtt_wait(client, client.publish(self.TOPIC, "open", qos=1, retain=True).is_published)

    def is_queued(self, node: Dnode) -> bool:
        messages = []

        def on_message(_client, _data, message):
            messages.append(message)

        with mqtt_connection(node, f"panel-{time.time_ns()}", clean_session=False, on_message=on_message) as client:
            client.subscribe(self.TOPIC, qos=1)
            mqtt_wait(client, lambda: messages)
        assert (messages[0].payload, messages[0].retain) == (b"open", True)
        return messages[0].mid >= self.QUEUED_ID_MIN

    def assert_old(self) -> None:
        assert not any(self.is_queued(node) for node in self.cluster.nodes)

    def assert_new(self) -> None:
        assert all(self.is_queued(node) for node in self.cluster.nodes)


class KeepLocal(Behavior):
    """Both releases accept SS_KEEPLOCAL, and discard it at the old level."""

    # The hashes make the file larger than its stub.
    ROWS = [{"digest": sha256(str(n).encode()).hexdigest()} for n in range(1_000)]

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE tiered VGROUPS 1 REPLICA 3 KEEP 36500 SS_KEEPLOCAL 1d")
        cluster.sql("CREATE TABLE tiered.t (ts TIMESTAMP, digest VARCHAR(64))")
        values = " ".join(f"({1_700_000_000_000 + n}, '{row['digest']}')" for n, row in enumerate(self.ROWS))
        cluster.sql(f"INSERT INTO tiered.t VALUES {values}")
        cluster.sql("FLUSH DATABASE tiered")

    def assert_state(self, has_option: bool, stubs: int) -> None:
        for node in self.cluster.nodes:
            assert ("SS_KEEPLOCAL" in str(node.sql("SHOW CREATE DATABASE tiered"))) == has_option, node
            assert len(list(node.data.glob("vnode/*/data/*.stub"))) == stubs, node
            assert node.sql("SELECT digest FROM tiered.t ORDER BY ts") == self.ROWS

    def assert_old(self) -> None:
        # The old release refuses it, because it changes no option.
        for node in self.cluster.running(NEW):
            node.sql("ALTER DATABASE tiered SS_KEEPLOCAL 1d")
        assert not [entry for node in self.cluster.nodes for entry in node.cold.iterdir()]
        self.assert_state(has_option=False, stubs=0)

    def assert_new(self) -> None:
        self.assert_state(has_option=False, stubs=0)
        self.cluster.sql("ALTER DATABASE tiered SS_KEEPLOCAL 1d")
        self.cluster.sql("SSMIGRATE DATABASE tiered")
        eventually(lambda: self.assert_state(has_option=True, stubs=1))
        assert sum(row["downloaded_bytes"] for row in self.cluster.sql("SHOW TIERING")) > 0


class RetaggedSeries(Behavior):
    """A point with the new tags of a child table starts a second one at the old level."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE retagged VGROUPS 2")

    def values_after_set_tag(self) -> list[int]:
        first, second, third = self.cluster.nodes
        path = "/write?db=retagged&precision=ms"
        first.request(path, f"m,host=a v=1i {START_MS}".encode())
        [child] = first.sql("SELECT tbname FROM retagged.m")
        second.sql(f"ALTER TABLE retagged.{child['tbname']} SET TAG host = 'b'")
        third.request(path, f"m,host=b v=2i {START_MS}".encode())
        rows = third.sql("SELECT v FROM retagged.m WHERE host = 'b' ORDER BY v")
        first.sql("DROP STABLE retagged.m")
        return [row["v"] for row in rows]

    def assert_old(self) -> None:
        assert self.values_after_set_tag() == [1, 2]

    def assert_new(self) -> None:
        assert self.values_after_set_tag() == [2]


class UnreadTag(Behavior):
    """At the old level, a stream counts a change of its final windows even for a tag that it does not read."""

    @contextmanager
    def after_set_tag(self) -> Iterator[None]:
        sql = self.cluster.sql
        sql("CREATE DATABASE noted VGROUPS 1 DURATION 1d KEEP 100d")
        sql("CREATE DATABASE summed VGROUPS 1")
        sql("CREATE STABLE noted.m (ts TIMESTAMP, v INT) TAGS (k INT, remark INT)")
        sql("INSERT INTO noted.a USING noted.m TAGS (1, 1) VALUES (now - 8d, 1)")
        sql(
            "CREATE STREAM noted TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO summed.daily"
            " AS SELECT _wstart AS w, SUM(v) AS total FROM noted.m PARTITION BY k INTERVAL(1d)"
        )
        wait_until("the window has its result", lambda: sql("SELECT w FROM summed.daily"))
        sql("ALTER DATABASE noted KEEP 5d")
        sql("ALTER TABLE noted.a SET TAG remark = 2")
        sql("INSERT INTO noted.b USING noted.m TAGS (2, 1) VALUES (now, 1)")
        wait_until("a later row has its result", lambda: sql("SELECT w FROM summed.daily WHERE k = 2"))
        # The counts are shown with a delay, all at once.
        sql("INSERT INTO noted.b VALUES (now + 30d, 1)")
        wait_until("a future row is counted", lambda: self.count("future_rows"))
        yield
        for dropped in ("STREAM noted", "DATABASE noted", "DATABASE summed"):
            sql(f"DROP {dropped}")

    def count(self, column: str) -> int:
        [row] = self.cluster.sql(f"SELECT {column} FROM information_schema.ins_streams WHERE stream_name = 'noted'")
        return row[column]

    def assert_old(self) -> None:
        # The old release has no such count.
        if self.cluster.running(NEW):
            with self.after_set_tag():
                wait_until("the change is counted", lambda: self.count("final_changes"))

    def assert_new(self) -> None:
        with self.after_set_tag():
            assert self.count("final_changes") == 0
            self.cluster.sql("ALTER TABLE noted.a SET TAG k = 4")
            wait_until("the change of a tag that it reads is counted", lambda: self.count("final_changes"))


class TableClaim(Behavior):
    """Another client overwrites a row while a block copies its table. The old level only compares row counts."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        cluster.sql("CREATE DATABASE claimed VGROUPS 1")
        cluster.sql("CREATE TABLE claimed.t (ts TIMESTAMP, n INT)")
        cluster.sql(f"INSERT INTO claimed.t VALUES ({START_MS}, 0)")

    def is_refused(self) -> bool:
        cluster, done = self.cluster, Event()
        [leader] = cluster.vgroup_leaders("claimed").values()
        node = cluster.others(leader)[0]

        def overwrite() -> None:
            while not done.is_set():
                with suppress(SqlError):
                    leader.sql(f"INSERT INTO claimed.t VALUES ({START_MS}, 1)")

        login = {"host": "127.0.0.1", "port": node.port("postgres"), "user": USER, "password": PASSWORD}
        with psycopg.connect(dbname="claimed", **login) as connection, ThreadPoolExecutor(1) as pool:
            writer, refusal = pool.submit(overwrite), ""
            try:
                connection.execute("DROP TABLE t")
                connection.execute("SHOW TABLES")
            except psycopg.Error as error:
                refusal = str(error)
            finally:
                done.set()
            writer.result()
            connection.rollback()
        assert not refusal or "while its rows change" in refusal
        assert len(node.sql("SELECT * FROM claimed.t")) == 1
        return bool(refusal)

    def assert_old(self) -> None:
        # The old release makes no copy.
        if self.cluster.running(NEW):
            assert not self.is_refused()

    def assert_new(self) -> None:
        wait_until("a write meets the copy", self.is_refused)


class SourceSession(Behavior):
    """The broker keeps no session, and every executor restarts between two connections of the source."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        port = cluster.stack.enter_context(forgetful_broker())
        cluster.sql("CREATE DATABASE sourced VGROUPS 1")
        cluster.sql(
            f"CREATE SOURCE forgotten TYPE MQTT WITH ('host' = '127.0.0.1', 'port' = {port}, 'filters' = 'a')"
            " INTO sourced.m TABLE 'm1' TAGS (k = 'x') COLUMNS (*)"
        )
        self.connect_once()

    def await_state(self, state: str) -> None:
        wait_until(f"the source is {state}", lambda: state in self.cluster.sql("SHOW SOURCES")[0].values())

    def connect_once(self) -> None:
        self.cluster.sql("ENABLE SOURCE forgotten")
        self.await_state("Active")
        self.cluster.sql("DISABLE SOURCE forgotten")
        self.await_state("Disabled")

    def has_reported_loss(self) -> bool:
        return hex(BACKLOG_LOST) in str(self.cluster.sql("SHOW SOURCE forgotten EVENTS TYPE ERROR"))

    def assert_old(self) -> None:
        self.connect_once()
        assert not self.has_reported_loss()

    def assert_new(self) -> None:
        self.connect_once()
        assert not self.has_reported_loss()
        self.cluster.upgrade()
        self.connect_once()
        wait_until("the loss is reported", self.has_reported_loss)


# The group limit is checked before its groups disappear, and the wait for that overlaps with the other checks.
# The topic limit leaves no room for further topics.
BEHAVIORS: list[type[Behavior]] = [
    GroupLimit,
    AbsentGroup,
    Compression,
    Replay,
    BucketRepair,
    DenseOffsets,
    DurableEnd,
    KafkaPlace,
    DefaultUnreadPeriod,
    EmptyGroup,
    QueuedRetained,
    SharedKafkaName,
    SharedPayload,
    KafkaCoordinator,
    KeepLocal,
    RetaggedSeries,
    UnreadTag,
    TableClaim,
    SourceSession,
    TopicLimit,
]
