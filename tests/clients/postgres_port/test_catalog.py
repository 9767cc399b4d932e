"""The catalog: what it hides, child tables, and system functions beside a user's tables."""

from datetime import UTC, datetime

import psycopg
import pytest

METERS = "CREATE STABLE meters (ts TIMESTAMP, v INT) TAGS (site VARCHAR(8))"
CHILDREN = 500


@pytest.fixture
def db(connection):
    connection.execute(METERS)
    connection.execute("CREATE TABLE " + " ".join(f"d{n} USING meters TAGS ('a')" for n in range(CHILDREN)))
    connection.execute("CREATE TABLE events (ts TIMESTAMP, note VARCHAR(20)) COMMENT 'log'")
    connection.execute("CREATE VIEW hot AS SELECT ts, v FROM meters WHERE v > 9")
    return connection


def rows(db, query, *parameters):
    return db.execute(query, parameters or None).fetchall()


def test_a_child_table_is_not_listed_but_found_by_name(port, database, db):
    listed = port.psql(database, "-Atc", "\\d")
    assert [line.split("|")[1] for line in listed.splitlines()] == ["events", "hot", "meters"]
    described = port.psql(database, "-Atc", "\\d d7")
    assert [line.split("|")[0] for line in described.splitlines()] == ["ts", "v"]

    [(oid,)] = rows(db, "SELECT oid FROM pg_class WHERE relname = %s AND pg_table_is_visible(oid)", "d7")
    assert rows(db, "SELECT attname FROM pg_attribute WHERE attrelid = %s ORDER BY attnum", oid) == [("ts",), ("v",)]
    with port.connect(database) as other:
        assert rows(other, "SELECT 'public.d7'::regclass::oid") == [(oid,)]


def test_columns_of_a_view_and_comments(db):
    query = "SELECT column_name, data_type FROM information_schema.columns WHERE table_schema = %s AND table_name = %s"
    assert rows(db, query, "public", "hot") == [("ts", "timestamp with time zone"), ("v", "integer")]
    assert rows(db, "SELECT obj_description('events'::regclass, 'pg_class')") == [("log",)]


def test_a_hidden_database_is_in_no_catalog_table(port, new_database, database, db):
    visible, user = new_database(), f"u_{database}"
    db.execute(f"CREATE TABLE {visible}.shown (ts TIMESTAMP, v INT)")
    db.execute(f"CREATE USER {user} PASS 'Secret_123'")
    db.execute(f"GRANT READ ON {visible}.* TO {user}")
    [(hidden_oid,)] = rows(db, "SELECT 'meters'::regclass::oid")
    with port.connect(visible, user=user, password="Secret_123") as guest:
        relations = rows(guest, "SELECT oid::regclass::text FROM pg_class WHERE oid < 16384")
        everything = str([rows(guest, f"SELECT * FROM {name}") for (name,) in relations]).replace(user, "")
        assert len(relations) > 100
        assert "'shown'" in everything
        assert [word for word in [f"'{database}'", "'meters", "'events", "'hot'"] if word in everything] == []

        probes = f"to_regclass('{database}.d7'), to_regnamespace('{database}'), pg_database_size('{database}')"
        assert rows(guest, f"SELECT {probes}, pg_table_is_visible({hidden_oid})") == [(None,) * 4]
        privileges = "SELECT has_table_privilege('shown', 'SELECT'), has_table_privilege('shown', 'INSERT')"
        assert rows(guest, privileges) == [(True, False)]
        assert rows(guest, "SELECT rolname FROM pg_roles") == [(user,)]


def test_public_stays_the_database_of_the_connection(new_database, db):
    other = new_database()
    db.execute(f"CREATE TABLE {other}.events (ts TIMESTAMP, v INT)")
    for path in ["pg_catalog", other]:
        db.execute(f"SET search_path = {path}")
        note = "(SELECT 'a' FROM public.meters HAVING count(*) = 0)"
        db.execute(f"INSERT INTO public.events VALUES (now() - interval '1 day', {note})")
        with db.cursor().copy("COPY public.events FROM STDIN") as copy:
            copy.write_row([datetime.now(UTC), "b"])
        with db.cursor().copy("COPY public.events TO STDOUT") as copy:
            assert sorted(note for _, note in copy.rows()) == ["a", "b"]
        assert db.execute("DELETE FROM public.events").rowcount == 2
    assert rows(db, "SELECT * FROM events") == []

    [(oid,)] = rows(db, "SELECT oid FROM pg_namespace WHERE nspname = 'public'")
    tables = "SELECT relname FROM pg_class WHERE relnamespace = %s AND relkind = 'r' ORDER BY 1"
    assert rows(db, tables, oid) == [("events",), ("meters",)]


def test_public_and_system_functions_in_queries_on_tables(database, db):
    db.execute("INSERT INTO public.events (ts, note) VALUES (now(), %s)", ["public.x"])
    result = db.execute(
        "SELECT note, version(), current_database(), pg_backend_pid(), pg_catalog.upper(public.events.note) "
        "FROM public.events WHERE note COLLATE \"C\" OPERATOR(pg_catalog.~) 'x$'"
    )
    assert [column.name for column in result.description][:4] == [
        "note",
        "version",
        "current_database",
        "pg_backend_pid",
    ]
    [(note, version, *rest)] = result.fetchall()
    assert (note, *rest) == ("public.x", database, db.info.backend_pid, "PUBLIC.X")
    assert version.startswith("PostgreSQL 15.0")

    quoted = "SELECT quote_ident(note), quote_literal(note), EXISTS (SELECT FROM meters) FROM events"
    assert rows(db, quoted) == [('"public.x"', "'public.x'", False)]

    for name in ["one", "it's"]:
        db.execute("SELECT set_config('app.name', %s, false)", [name])
        assert db.execute("SELECT current_setting('app.name') FROM events", prepare=True).fetchall() == [(name,)]
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="events"):
        db.execute("SELECT * FROM pg_class, events")
