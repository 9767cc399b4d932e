"""Everything that must receive the acknowledged rows. To add a reader, subclass `Reader` and list it in `READERS`."""

import json
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import confluent_kafka

from clients import kafka_settings, mqtt_connection, mqtt_poll, mqtt_wait
from nodes import NEW, OLD

# It has the rows of all writers.
TOPIC = "everything"


class Reader:
    """Its constructor runs before the first write."""

    # The writers whose rows it must receive, or None for all.
    writers: list[str] | None = None
    # A client defines `read(node, is_done)`, which is called again with the next node whenever it returns or fails.
    read: Callable | None = None
    # Whether `read` runs only after the writers have stopped.
    is_late = False

    def __init__(self, cluster, stack):
        self.cluster = cluster
        self.received = set()
        # Broken guarantees. They fail every case, unlike a client's errors.
        self.violations = []

    def receive(self, row):
        self.received.add(int(row["n"] if "n" in row else row["_value"]))

    def verify(self):
        """Further checks, once all rows have arrived."""


class NativeConsumer(Reader):
    """Commits each time that the command line exits. The next one, of the other release, must continue from there."""

    def __init__(self, cluster, stack):
        super().__init__(cluster, stack)
        self.committed, self.rounds = {}, 0

    def read(self, node, is_done):
        self.rounds += 1
        options = ["--group", "native", "--from", "earliest", "--commit", "end", "--limit", 200, "--timeout", "1s"]
        # A message that is larger than the limit would never be committed.
        options += ["--set", "min.poll.rows=50"]
        done = (OLD, NEW)[self.rounds % 2].attempt("subscribe", TOPIC, "--host", node.grpc, *options)
        lines = [json.loads(line) for line in done.stdout.splitlines()]
        for line in lines:
            if "row" not in line or line["version"] <= self.committed.get(line["vgroup"], 0):
                self.violations.append(f"{line} after the commits {self.committed}")
            else:
                self.receive(line["row"])
        assert done.returncode == 0, done.stderr
        # The limit can cut the last message, which is then not committed. So its vgroup does not count.
        for line in lines:
            if line["vgroup"] != lines[-1]["vgroup"]:
                self.committed[line["vgroup"]] = line["version"]

    def verify(self):
        rows = [row for row in self.cluster.sql("SHOW SUBSCRIPTIONS") if row["consumer_group"] == "native"]
        stored = {row["vgroup_id"]: row["committed"] for row in rows}
        # The parent of a split is no longer listed once the group has read it.
        live = self.committed.keys() & self.cluster.vgroup_leaders("plant").keys()
        assert live
        for vgroup in live:
            assert int(stored[vgroup].removeprefix("wal:")) >= self.committed[vgroup]


class KafkaConsumer(Reader):
    def __init__(self, cluster, stack):
        super().__init__(cluster, stack)
        self.committed, self.values = {}, {}

    def consumer(self, node):
        group = {"group.id": "kafka", "session.timeout.ms": 6000, "heartbeat.interval.ms": 500}
        offsets = {"enable.auto.commit": False, "auto.offset.reset": "earliest"}
        return confluent_kafka.Consumer(kafka_settings(node) | group | offsets)

    def read(self, node, is_done):
        consumer = self.consumer(node)
        try:
            consumer.subscribe([TOPIC])
            while not is_done():
                if messages := consumer.consume(500, 0.5):
                    self.process(consumer, messages)
        finally:
            consumer.close()

    def process(self, consumer, messages):
        for message in messages:
            if message.error():
                raise confluent_kafka.KafkaException(message.error())
            place, row = (message.partition(), message.offset()), json.loads(message.value())
            if message.offset() < self.committed.get(message.partition(), 0):
                self.violations.append(f"{place} after the commits {self.committed}")
            if self.values.setdefault(place, row) != row:
                self.violations.append(f"{place} was {self.values[place]}, and is now {row}")
            self.receive(row)
        try:
            partitions = consumer.commit(asynchronous=False)
        except confluent_kafka.KafkaException:
            # The coordinator has moved, and the member joins again. That commit was not acknowledged.
            return
        self.committed |= {part.partition: part.offset for part in partitions if not part.error and part.offset >= 0}

    def verify(self):
        assert self.committed
        consumer = self.consumer(self.cluster.nodes[0])
        try:
            partitions = [confluent_kafka.TopicPartition(TOPIC, partition) for partition in self.committed]
            for stored in consumer.committed(partitions, timeout=30):
                assert stored.offset >= self.committed[stored.partition]
        finally:
            consumer.close()


class MqttSession(Reader):
    """Subscribes once, and resumes on the next node whenever it loses its own."""

    writers = ["mqtt"]

    def __init__(self, cluster, stack):
        super().__init__(cluster, stack)
        with self.connect(cluster.nodes[0]) as client:
            granted = []
            client.on_subscribe = lambda _client, _data, _id, codes, _properties: granted.extend(codes)
            client.subscribe("rows/#", qos=1)
            mqtt_wait(client, lambda: granted)
            assert granted == [1]

    def connect(self, node):
        def on_message(_client, _data, message):
            self.receive(json.loads(message.payload))

        return mqtt_connection(node, type(self).__name__, clean_session=False, on_message=on_message)

    def read(self, node, is_done):
        with self.connect(node) as client:
            if not client.user_data_get().session_present:
                self.violations.append(f"{node} has no session")
            while not is_done():
                mqtt_poll(client)


class OfflineMqttSession(MqttSession):
    """All of its messages wait in the cluster until the end of the case."""

    is_late = True


class Webhook(Reader):
    """A reader whose rows the cluster posts to `url`."""

    def __init__(self, cluster, stack):
        super().__init__(cluster, stack)
        reader = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                length = int(self.headers["Content-Length"])
                body = self.rfile.read(length)
                # A killed sender leaves half a request.
                if len(body) == length:
                    reader.receive_body(json.loads(body))
                    self.send_response_only(204)
                    self.end_headers()

        class Server(ThreadingHTTPServer):
            request_queue_size = 512

            def handle_error(self, *_):
                """Killed senders reset their connections. A body that cannot be read shows as a missing row."""

        server = stack.enter_context(Server(("127.0.0.1", 0), Handler))
        Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        stack.callback(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}/"

    def receive_body(self, body):
        self.receive(body)


class Integration(Webhook):
    def __init__(self, cluster, stack):
        super().__init__(cluster, stack)
        cluster.sql(
            f"CREATE INTEGRATION hook TYPE HTTP FROM TOPIC {TOPIC} "
            f"WITH ('restEndpointUrl' = '{self.url}', 'ackStrategy' = 'RETRY_ALL', 'retries' = 0)"
        )

    def receive_body(self, body):
        self.receive(body["row"])


class RuleChain(Webhook):
    """The checkpoint sends each message through the queue's own log."""

    writers = ["rest", "sdk", "websocket"]

    def __init__(self, cluster, stack):
        super().__init__(cluster, stack)
        nodes = [
            {"type": "org.thingsboard.rule.engine.flow.TbCheckpointNode", "queueName": "posts", "configuration": {}},
            {
                "type": "org.thingsboard.rule.engine.rest.TbRestApiCallNode",
                "configuration": {"restEndpointUrlPattern": self.url, "requestMethod": "POST"},
            },
        ]
        metadata = {
            "firstNodeIndex": 0,
            "nodes": [node | {"name": f"node {index}"} for index, node in enumerate(nodes)],
            "connections": [{"fromIndex": 0, "toIndex": 1, "type": "Success"}],
        }
        chain = json.dumps({"ruleChain": {"name": "post"}, "metadata": metadata})
        for statement in (
            "CREATE TOPIC meters AS STABLE plant.meters",
            "CREATE QUEUE posts WITH ('processingStrategy.type' = 'RETRY_FAILED_AND_TIMED_OUT', 'retries' = 0, "
            "'pauseBetweenRetries' = 1, 'partitions' = 2)",
            f"CREATE RULE CHAIN FROM JSON '{chain}' WITH ('root' = true, 'queue' = 'posts')",
            "ALTER QUEUE posts BIND TOPIC meters FROM EARLIEST",
        ):
            cluster.sql(statement)


class Stream(Reader):
    """Its target must equal the result of its query, over a table that is itself checked for missing rows."""

    writers = []
    QUERY = "SELECT _wstart AS ts, COUNT(*) AS readings, SUM(n) AS total FROM plant.meters INTERVAL(100a)"

    def __init__(self, cluster, stack):
        super().__init__(cluster, stack)
        cluster.sql("CREATE DATABASE sums VGROUPS 1 REPLICA 3")
        cluster.sql(f"CREATE STREAM sums TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO sums.s AS {self.QUERY}")

    def verify(self):
        assert self.cluster.sql("SELECT ts, readings, total FROM sums.s ORDER BY ts") == self.cluster.sql(self.QUERY)


READERS = [NativeConsumer, KafkaConsumer, MqttSession, OfflineMqttSession, Integration, RuleChain, Stream]
