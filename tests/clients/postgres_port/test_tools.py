"""Tools that browse the catalog.

DBeaver, Metabase, Django, DuckDB, Sequelize and TypeORM are not run: their tests send queries of the same form.
"""

import pandas as pd
import psycopg
import pytest
import sqlalchemy as sa
from pgcli.pgexecute import PGExecute
from pgspecial.main import PGSpecial
from psycopg.rows import dict_row
from sqlalchemy.ext.automap import automap_base
from sqlalchemy.orm import Session

from postgres_port import plant
from postgres_port.plant import COLUMNS


@pytest.fixture(scope="module")
def database(sql):
    sql("CREATE DATABASE plant KEEP 36500 VGROUPS 1")
    plant.create(sql, "plant")
    return "plant"


@pytest.fixture
def psql(port, database):
    return lambda command: [line.split("|") for line in port.psql(database, "-Atc", command).splitlines()]


@pytest.fixture
def rows(connection):
    return lambda query, *values: connection.cursor(row_factory=dict_row).execute(query, values or None).fetchall()


def test_psql_lists_objects(psql):
    assert ["plant", "root", "UTF8"] in [row[:3] for row in psql(r"\l")]
    assert ["plant", "root"] in psql(r"\dn")
    assert psql(r"\dt") == [["plant", "events", "table", "root"], ["plant", "meters", "table", "root"]]
    assert [row[1] for row in psql(r"\dt+ plant.me*")] == ["meters"]
    assert [row[1] for row in psql(r"\d")] == ["events", "hot", "meters"]
    assert psql(r"\dv") == [["plant", "hot", "view", "root"]]
    assert [row[0] for row in psql(r"\du")] == ["root"]


def test_psql_describes_a_table_and_a_view(port, database, psql):
    assert [row[:2] for row in psql(r"\d meters")][:4] == [
        ["ts", "timestamp with time zone"],
        ["current", "real"],
        ["voltage", "integer"],
        ["location", "character varying(24)"],
    ]
    assert [row[0] for row in psql(r"\d+ meters")] == COLUMNS
    assert "PRIMARY KEY, btree (ts)" in port.psql(database, "-c", r"\d events")
    assert "voltage > 220" in port.psql(database, "-c", r"\d+ hot")


def test_psqls_other_commands_do_not_fail(port, database):
    commands = r"\l+ \dn+ \du+ \df \di \ds \dm \dp \dx \dT \db \dconfig".split()
    assert "Access privileges" in port.psql(database, script="\n".join(commands))


def test_pgcli_completes_and_describes(port, database):
    cli = PGExecute(dsn=port.dsn(database))
    assert database in cli.search_path() and database in cli.schemata() and database in cli.databases()
    assert [name for schema, name in cli.tables() if schema == database] == ["events", "meters"]
    assert [row[2] for row in cli.table_columns() if row[:2] == (database, "meters")] == COLUMNS
    assert [row[2] for row in cli.view_columns() if row[:2] == (database, "hot")] == ["ts", "voltage"]
    assert list(cli.foreignkeys()) == []
    assert [function for function in cli.functions() if function.schema_name == database] == []
    assert [name for schema, name in cli.datatypes() if schema == database] == []
    for command, column, names in [(r"\dt", 1, ["events", "meters"]), (r"\d meters", 0, COLUMNS)]:
        (result,) = cli.run(command, PGSpecial())
        assert [row[column] for row in result[1]] == names
    cli.conn.close()


def test_sqlalchemy_reflects_a_super_table_and_pandas_reads_it(port, database):
    engine = sa.create_engine(port.url(database, "postgresql+psycopg2"))
    inspector = sa.inspect(engine)
    assert database in inspector.get_schema_names()
    assert (sorted(inspector.get_table_names()), inspector.get_view_names()) == (["events", "meters"], ["hot"])
    assert (inspector.has_table("meters"), inspector.has_table("missing")) == (True, False)

    meters = sa.Table("meters", sa.MetaData(), autoload_with=engine)
    assert [column.name for column in meters.columns] == COLUMNS
    assert [str(column.type) for column in meters.columns][:4] == ["TIMESTAMP", "REAL", "INTEGER", "VARCHAR(24)"]
    assert meters.c.ts.type.timezone and meters.c.ts.primary_key

    frame = pd.read_sql_table("meters", engine).sort_values("ts")
    assert frame[["voltage", "tbname"]].values.tolist() == [[219, "d1"], [221, "d1"], [223, "d2"]]
    assert frame.ts.iloc[0] == pd.Timestamp("2024-01-01T00:00:01Z")
    assert len(pd.read_sql(sa.select(meters).where(meters.c.voltage > 220), engine)) == 2
    engine.dispose()


def test_orms_tell_child_tables_apart(port, new_database, sql):
    name = new_database()
    sql(f"CREATE STABLE {name}.s (ts TIMESTAMP, v INT) TAGS (site VARCHAR(8))")
    sql(f"CREATE STABLE {name}.keyed (ts TIMESTAMP, k INT PRIMARY KEY, v INT) TAGS (site VARCHAR(8))")
    for site in "abc":
        sql(f"INSERT INTO {name}.{site} USING {name}.s TAGS ('{site}') VALUES ('2024-01-01T00:00:00Z', 1)")
    engine = sa.create_engine(port.url(name, "postgresql+psycopg2"))
    assert sa.inspect(engine).get_pk_constraint("keyed")["constrained_columns"] == ["ts", "k", "tbname"]
    base = automap_base()
    base.prepare(autoload_with=engine)
    with Session(engine) as session:
        found = {row.site: row for row in session.query(base.classes.s)}
        assert sorted(found) == ["a", "b", "c"]
        session.delete(found["a"])
        session.commit()
    engine.dispose()

    with port.connect(name) as connection:
        # Django's inspectdb.
        connection.execute("SELECT attname FROM pg_attribute JOIN pg_class c ON attrelid = c.oid WHERE relname = 's'")
        fields = connection.execute('SELECT * FROM "s" LIMIT 1').description
        assert [field.name for field in fields] == ["ts", "v", "site", "tbname"]
        # Its delete() of a model with a composite key.
        row = "('2024-01-01 00:00:00+00:00'::timestamptz, 'b')"
        connection.execute(f'DELETE FROM "s" WHERE ("s"."ts", "s"."tbname") IN ({row})')
    assert sql(f"SELECT site FROM {name}.s") == [["c"]]


def test_duckdb_finds_a_table_in_its_default_schema(connection, rows):
    schemas = {row["nspname"]: row["oid"] for row in rows("SELECT oid, nspname FROM pg_namespace ORDER BY oid")}
    assert "public" in schemas
    columns = """SELECT pg_namespace.oid AS namespace_id, attname FROM pg_class
                 JOIN pg_namespace ON relnamespace = pg_namespace.oid JOIN pg_attribute ON pg_class.oid = attrelid
                 WHERE attnum > 0 AND relname = 'meters' {} ORDER BY namespace_id, attnum"""
    assert [row["namespace_id"] for row in rows(columns.format(""))] == [schemas["plant"]] * len(COLUMNS)
    # It asks by name for a table that the listing lacks.
    assert [row["attname"] for row in rows(columns.format("AND pg_namespace.nspname IN ('public')"))] == COLUMNS
    query = """COPY (SELECT "voltage" FROM "public"."meters" WHERE "tbname" = 'd2' COLLATE "C") TO STDOUT"""
    with connection.cursor().copy(f'{query} (FORMAT "binary")') as copy:
        copy.set_types(["int4"])
        assert list(copy.rows()) == [(223,)]


def test_sequelize_and_typeorm_describe_a_table(rows):
    columns = rows("""
        SELECT ('"' || udt_schema || '"."' || udt_name || '"')::"regtype"::text AS type,
               (SELECT d.description FROM pg_catalog.pg_statio_all_tables AS st
                INNER JOIN pg_catalog.pg_description d ON d.objoid = st.relid
                WHERE c.ordinal_position = d.objsubid AND c.table_name = st.relname) AS comment
        FROM information_schema.columns c WHERE c.table_name = 'events' AND c.table_schema = 'public'""")
    assert [row["type"] for row in columns] == ["timestamp with time zone", "character varying"]


def test_pg_dump_is_refused_by_name(rows):
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="pg_dump"):
        rows("SELECT n.tableoid, n.oid, acldefault('n', n.nspowner) AS acldefault FROM pg_namespace n")


def described(alias, catalog):
    """DBeaver's join for the comment on an object."""
    return f"""LEFT OUTER JOIN pg_catalog.pg_description d
               ON d.objoid = {alias}.oid AND d.objsubid = 0 AND d.classoid = '{catalog}'::regclass"""


def test_dbeaver_connects(connection, rows):
    connection.execute("""SET application_name = 'DBeaver'; SET search_path = plant,public,"$user" """)
    assert rows("SELECT current_schema(), session_user") == [{"current_schema": "plant", "session_user": "root"}]
    assert rows("SELECT db.oid, db.* FROM pg_catalog.pg_database db WHERE datname = %s", "plant")[0]["datallowconn"]
    assert rows("SELECT * FROM pg_catalog.pg_settings WHERE name = %s", "TimeZone")[0]["setting"]
    assert rows("SELECT * FROM pg_catalog.pg_enum WHERE 1 <> 1 LIMIT 1") == []
    (keywords,) = rows(
        "SELECT string_agg(word, ',') FROM pg_catalog.pg_get_keywords() WHERE word <> ALL ('{a}'::text[])"
    )
    assert "select" in keywords["string_agg"].split(",")
    types = rows("""
        SELECT t.oid, t.*, c.relkind, format_type(nullif(t.typbasetype, 0), t.typtypmod) AS base, d.description
        FROM pg_catalog.pg_type t
        LEFT OUTER JOIN pg_catalog.pg_type e ON e.oid = t.typelem
        LEFT OUTER JOIN pg_catalog.pg_class c ON c.oid = t.typrelid
        LEFT OUTER JOIN pg_catalog.pg_description d ON t.oid = d.objoid
        WHERE (c.relkind IS NULL OR c.relkind = 'c') AND (e.typcategory IS NULL OR e.typcategory <> 'C')""")
    assert (1184, "timestamptz", "D") in [(row["oid"], row["typname"], row["typcategory"]) for row in types]


def test_dbeaver_opens_a_table(rows):
    schemas = rows(f"SELECT n.oid, n.*, d.description FROM pg_catalog.pg_namespace n {described('n', 'pg_namespace')}")
    (schema,) = [row["oid"] for row in schemas if row["nspname"] == "plant"]
    query = f"""SELECT c.oid, c.*, d.description, pg_catalog.pg_get_expr(c.relpartbound, c.oid) AS bound,
                       pg_catalog.pg_get_partkeydef(c.oid) AS partition_key
                FROM pg_catalog.pg_class c {described("c", "pg_class")}
                WHERE c.relnamespace = %s AND c.relkind NOT IN ('i', 'I', 'c')"""
    tables = {row["relname"]: row["oid"] for row in rows(query, schema)}
    assert sorted(tables) == ["events", "hot", "meters"]

    query = """SELECT c.relname, a.*, pg_catalog.pg_get_expr(f.adbin, f.adrelid, true) AS def_value, p.objid
               FROM pg_catalog.pg_attribute a INNER JOIN pg_catalog.pg_class c ON (a.attrelid = c.oid)
               LEFT OUTER JOIN pg_catalog.pg_attrdef f ON (a.attrelid = f.adrelid AND a.attnum = f.adnum)
               LEFT OUTER JOIN pg_depend p ON p.refobjid = a.attrelid AND p.deptype = 'i' AND p.classid = p.refclassid
               WHERE NOT a.attisdropped AND c.oid = %s ORDER BY a.attnum"""
    assert [row["attname"] for row in rows(query, tables["meters"])] == COLUMNS
    query = f"""SELECT c.oid, c.*, r.relnamespace AS referenced, d.description,
                       CASE WHEN c.contype = 'c' THEN "substring"(pg_get_constraintdef(c.oid), 7) END AS source
                FROM pg_catalog.pg_constraint c INNER JOIN pg_catalog.pg_class t ON t.oid = c.conrelid
                LEFT OUTER JOIN pg_catalog.pg_class r ON r.oid = c.confrelid {described("c", "pg_constraint")}
                WHERE t.oid = %s ORDER BY c.oid"""
    assert [(row["contype"], row["conkey"]) for row in rows(query, tables["events"])] == [("p", [1])]
    query = """SELECT i.*, i.indkey AS keys, pg_catalog.pg_get_expr(i.indpred, i.indrelid) AS predicate,
                      pg_catalog.pg_relation_size(i.indexrelid) AS size, pg_catalog.pg_stat_get_numscans(i.indexrelid)
               FROM pg_catalog.pg_index i WHERE i.indrelid = %s"""
    assert [(row["indisprimary"], row["keys"]) for row in rows(query, tables["events"])] == [(True, "1")]
    assert len(rows("SELECT m.* FROM plant.meters AS m")) == 3


def test_metabase_syncs_tables_and_privileges(rows):
    tables = rows("""
        SELECT "c"."relname" AS "name", CASE "c"."relkind" WHEN 'r' THEN 'TABLE' WHEN 'v' THEN 'VIEW' END AS "type",
               NULLIF("s"."n_live_tup", 0) AS "estimate"
        FROM "pg_catalog"."pg_class" AS "c" INNER JOIN "pg_catalog"."pg_namespace" AS "n" ON c.relnamespace = n.oid
        LEFT JOIN "pg_stat_user_tables" AS "s" ON n.nspname = s.schemaname AND c.relname = s.relname
        WHERE n.nspname !~ '^pg_' AND c.relkind IN ('r', 'p', 'v', 'f', 'm') AND n.nspname IN ('plant')
        ORDER BY "type" ASC, "name" ASC""")
    assert [(row["name"], row["type"]) for row in tables] == [("events", "TABLE"), ("meters", "TABLE"), ("hot", "VIEW")]
    privileges = rows("""
        WITH granted AS (
          SELECT NULL AS role, t.name AS table,
                 pg_catalog.has_any_column_privilege(current_user, '"' || t.schemaname || '"."' || t.name || '"',
                                                     'select') AS select
          FROM (SELECT schemaname, tablename AS name FROM pg_catalog.pg_tables
                UNION SELECT schemaname, viewname FROM pg_catalog.pg_views
                UNION SELECT schemaname, matviewname FROM pg_catalog.pg_matviews) t
          WHERE t.schemaname = 'plant' AND pg_catalog.has_schema_privilege(current_user, t.schemaname, 'usage'))
        SELECT g.* FROM granted g""")
    assert {row["table"]: row["select"] for row in privileges} == {"events": True, "hot": True, "meters": True}


def test_metabase_syncs_fields_and_keys(rows):
    fields = rows("""
        SELECT c.column_name AS name, FORMAT('%s', c.udt_name) AS type, k.column_name IS NOT NULL AS "pk?",
               COL_DESCRIPTION(CAST(CAST(FORMAT('%I.%I', CAST(c.table_schema AS TEXT), CAST(c.table_name AS TEXT))
                                         AS REGCLASS) AS OID), c.ordinal_position) AS comment,
               column_default IS NULL AND is_nullable = 'NO' AND is_identity = 'NO' AS required, is_generated
        FROM "information_schema"."columns" AS c
        LEFT JOIN (SELECT t.table_schema, t.table_name, u.column_name
                   FROM information_schema.table_constraints AS t INNER JOIN information_schema.key_column_usage AS u
                   ON t.constraint_name = u.constraint_name AND t.table_schema = u.table_schema
                   WHERE t.constraint_type = 'PRIMARY KEY') AS k
        ON c.table_schema = k.table_schema AND c.table_name = k.table_name AND c.column_name = k.column_name
        WHERE c.udt_schema IN ('public', 'pg_catalog') AND c.table_schema IN ('plant') AND c.table_name IN ('events')
        ORDER BY c.ordinal_position""")
    assert [(row["name"], row["type"], row["pk?"], row["required"]) for row in fields] == [
        ("ts", "timestamptz", True, True),
        ("message", "varchar", False, False),
    ]
    foreign_keys = """SELECT a.attname FROM pg_constraint AS c INNER JOIN pg_attribute AS a ON c.conrelid = a.attrelid
                      WHERE c.contype = 'f'::char AND a.attnum = ANY(c.conkey)"""
    assert rows(foreign_keys) == []
    assert rows("SELECT typname FROM pg_type t WHERE t.oid IN (SELECT DISTINCT enumtypid FROM pg_enum e)") == []


def test_metabase_asks_a_question(rows):
    assert len(rows('SELECT TRUE AS "_" FROM "plant"."meters" WHERE 1 <> 1 LIMIT 0')) == 0
    answer = rows("""-- Metabase:: userID: 1 queryType: MBQL
        SELECT DATE_TRUNC('month', "plant"."meters"."ts") AS "ts", SUM("plant"."meters"."voltage") AS "sum"
        FROM "plant"."meters" WHERE "plant"."meters"."ts" < CAST((NOW() + INTERVAL '1 day') AS date)
        GROUP BY DATE_TRUNC('month', "plant"."meters"."ts") ORDER BY DATE_TRUNC('month', "plant"."meters"."ts") ASC""")
    assert [row["sum"] for row in answer] == [663]
    sample = 'SELECT SUBSTRING("plant"."meters"."location", 1, 1234) AS "text" FROM "plant"."meters" LIMIT 1'
    assert rows(f'SELECT "source"."text" AS "text" FROM ({sample}) AS "source"') == [{"text": "hall"}]
