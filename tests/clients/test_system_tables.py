"""The SHOW forms and system tables that connectors and database browsers read."""

import pytest


@pytest.fixture
def db(sql, new_database):
    name = new_database("VGROUPS 2 DURATION 1d")
    sql(f"CREATE STABLE {name}.s (ts TIMESTAMP, v NCHAR(8)) TAGS (a INT, `B` INT)")
    sql(f"CREATE TABLE {name}.t (ts TIMESTAMP, f FLOAT)")
    sql(f"INSERT INTO {name}.`c'1` USING {name}.s TAGS (1, 2) VALUES ('2024-01-01 12:00:00', 'x')")
    return name


def test_every_listed_table_can_be_described_and_read(sql, db):
    for database in ("information_schema", "performance_schema"):
        tables = sql(f"SHOW {database}.TABLES")
        assert sql(f"SELECT ntables FROM information_schema.ins_databases WHERE name = '{database}'") == [[len(tables)]]
        for (table,) in tables:
            columns = sql(f"DESCRIBE {database}.{table}")
            assert columns
            assert all(len(row) == len(columns) for row in sql(f"SELECT * FROM {database}.{table.upper()}"))
    assert sql("SHOW SYSTEM DATABASES") == [["information_schema"], ["performance_schema"]]


def test_columns(sql, db):
    columns = "table_name, table_type, col_name, col_type, col_length"
    assert sql(f"SELECT {columns} FROM information_schema.ins_columns WHERE db_name = '{db}' ORDER BY 1, col_id") == [
        ["c'1", "CHILD_TABLE", "ts", "TIMESTAMP", 8],
        ["c'1", "CHILD_TABLE", "v", "NCHAR(8)", 34],
        ["s", "SUPER_TABLE", "ts", "TIMESTAMP", 8],
        ["s", "SUPER_TABLE", "v", "NCHAR(8)", 34],
        ["t", "NORMAL_TABLE", "ts", "TIMESTAMP", 8],
        ["t", "NORMAL_TABLE", "f", "FLOAT", 4],
    ]


@pytest.mark.parametrize("table", ["ins_columns", "ins_tables", "ins_tags"])
def test_pushdown_changes_no_result(sql, db, table):
    table = f"information_schema.{table}"
    for condition in [
        f"db_name = '{db}' AND table_name = 'c''1'",
        f"db_name = '{db}' OR table_name = 't'",
        "table_name = 's'",
        "table_name = 'T'",
        "NOT table_name = 't'",
    ]:
        direct = sql(f"SELECT COUNT(*) FROM {table} WHERE {condition}")
        assert direct == sql(f"SELECT COUNT(*) FROM (SELECT * FROM {table}) WHERE {condition}"), condition


def test_names_and_patterns_stay_text(sql, db):
    assert sql(f"SHOW {db}.TABLES LIKE 'c''%'") == [["c'1"]]
    assert sql(f"SHOW {db}.TABLES LIKE 'x'' OR ''a'' = ''a'") == []
    assert [row[3] for row in sql(f"SHOW TAGS FROM {db}.`c'1`")] == ["a", "B"]
    assert sql(f"SHOW TABLE TAGS _tags, tbname FROM {db}.s") == [[1, 2, "c'1"]]


def test_nodes(sql, db, grpc):
    assert sql("SHOW CLUSTER ALIVE") == sql(f"SHOW {db}.ALIVE") == [[1]]
    assert [row[:2] for row in sql("SHOW DNODES") + sql("SHOW MNODES")] == [[1, grpc]] * 2
    assert [row[3] for row in sql("SHOW VNODES ON DNODE 1") if row[2] == db] == ["leader"] * 2
    with pytest.raises(AssertionError, match="Dnode does not exist"):
        sql("SHOW VNODES ON DNODE 2")
    [[version]] = sql("SELECT server_version()")
    assert sql("SELECT version, (expire_time < now) FROM information_schema.ins_cluster") == [[version, False]]
    assert sql("SHOW CLUSTER")[0][3] > "2024"
    assert sql("SHOW GRANTS") == sql("SHOW LICENCES") != []
    assert sql("SHOW USERS FULL") == [["root", 1, 1, 1, 1, None, None]]
    [local] = sql("SHOW LOCAL VARIABLES LIKE 'maxSQL%'")
    assert sql("SHOW DNODE 1 VARIABLES LIKE 'maxSQL%'") == [[1, *local]]


def test_absent_objects_are_empty_lists(sql, db):
    forms = "FUNCTIONS,STREAMS,QNODES,SNODES,ROLES,ROLE PRIVILEGES,GRANTS FULL,TRANSACTIONS,TRANSACTION 1".split(",")
    for form in [*forms, f"{db}.VIEWS", f"{db}.TSMAS", f"VIRTUAL {db}.TABLES", f"INDEXES FROM s FROM {db}"]:
        assert sql(f"SHOW {form}") == [], form


def test_disk_usage(sql, db):
    sql(f"FLUSH DATABASE {db}")
    where = f"WHERE db_name = '{db}'"
    [[start, end, size]] = sql(f"SELECT start_time, end_time, total_size FROM information_schema.ins_filesets {where}")
    assert (start, end) == ("2024-01-01T00:00:00.000Z", "2024-01-01T23:59:59.999Z")
    [[wal, data]] = sql(f"SELECT SUM(wal_size), SUM(data1) FROM information_schema.ins_disk_usage {where}")
    assert wal > 0 and data == -(-size // 1024)
    assert sql(f"SHOW TABLE DISTRIBUTED {db}.s")[1:] == [["Total_Rows=[1]"], ["Total_Files=[1] Total_Vgroups=[2]"]]
    assert int(sql(f"SHOW {db}.DISK_INFO")[1][0].removeprefix("Disk_occupied=[").removesuffix("k]")) >= data
