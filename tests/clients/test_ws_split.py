"""A consumer on `/rest/tmq` while its vgroup is split."""

from ws_frames import Socket

TABLES = [f"c{n}" for n in range(8)]


def test_a_consumer_keeps_its_backlog_and_order_across_a_split(http, sql, new_database):
    db = new_database("VGROUPS 1")
    sql(f"CREATE STABLE {db}.st (ts TIMESTAMP, v INT) TAGS (t INT)")
    sql(f"CREATE TOPIC {db} AS DATABASE {db}")
    socket = Socket(http, "/rest/tmq").subscribe(db)
    received = {table: [] for table in TABLES}
    vgroups = set()

    def write(v):
        sql("INSERT INTO " + " ".join(f"{db}.{table} USING {db}.st TAGS (1) VALUES ({v}, {v})" for table in TABLES))

    def read_up_to(v):
        while not all(v in values for values in received.values()):
            message = socket.poll()
            vgroups.add(message["vgroup_id"])
            for block in socket.blocks(message):
                received[block.table] += [row[1] for row in block.rows]
            socket.ok("commit", message_id=message["message_id"])

    write(1)
    read_up_to(1)
    write(2)
    [parent] = vgroups
    sql(f"SPLIT VGROUP {parent}")
    write(3)
    read_up_to(3)
    assert received == {table: [1, 2, 3] for table in TABLES}
    assert len(vgroups) == 3
