//! The statements that the fuzzers start from.

use std::collections::BTreeSet;

use model::SqlDialect;
use sql::parser::split_statements_in;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Syntax of the dialect that the captured statements lack or rarely have.
pub(super) const DIALECT: &[&str] = &[
    "CREATE OR REPLACE VIEW db.v AS SELECT _wstart, AVG(v) a FROM m PARTITION BY tbname INTERVAL(1m) SLIDING(30s)",
    "DROP VIEW IF EXISTS db.`V 1`",
    "SHOW db.VIEWS LIKE 'v%'",
    "SHOW CREATE VIEW v",
    "SET sql_dialect = 'standard'",
    "CREATE STABLE m (ts TIMESTAMP, k INT COMPOSITE KEY, b BLOB, d DECIMAL(20,4)) TAGS (j JSON)",
    "SELECT CAST(b AS BLOB), LENGTH(b) FROM m WHERE j->'a' = 1 AND j CONTAINS 'b'",
    "SELECT SUM(v) OVER (w ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM t WINDOW w AS (PARTITION BY g ORDER BY ts)",
    "SELECT * FROM a LEFT WINDOW JOIN b ON a.g = b.g WINDOW_OFFSET(-1s, ?) JLIMIT ? WHERE a.v IN (?, ?) LIMIT ?",
    "SELECT v FROM t WHERE v > ALL (SELECT v FROM u) OR NOT EXISTS ((SELECT 1) UNION (SELECT 2))",
    "EXPLAIN ANALYZE VERBOSE TRUE SELECT COUNT(DISTINCT v) FROM t EVENT_WINDOW START WITH v > 0 END WITH v < 0",
    "CREATE TOPIC IF NOT EXISTS p WITH META AS STABLE m WHERE g = 1",
    "CREATE USER u PASS 'Abc-12345'",
    "GRANT READ ON db.* TO u",
    "GRANT SELECT ON TABLE db.s WITH (a = CURRENT_USER() OR -1 < b) AND c IN (1, 'x') AND tbname LIKE 'd%' TO PUBLIC",
    "CREATE TOKEN k FROM USER u TTL 1",
    "CREATE INTEGRATION i TYPE HTTP FROM TOPIC p WITH ('url' = 'x', 'batch' = 1)",
    "CREATE SOURCE s TYPE KAFKA WITH ('topics' = 'x') INTO d.s TABLE 't${key}' COLUMNS (*) FORMAT JSON",
    "CREATE MQTT MAPPING p FOR 'a/+' INTO db.m TABLE 't' COLUMNS (v = 'x') FORMAT JSON",
    "CREATE KAFKA MAPPING IF NOT EXISTS p INTO db.m TABLE 't' COLUMNS (*) WITH ('timeUnit' = 's')",
    "ALTER QUEUE q SKIP PARTITION 1 TO VERSION 5",
    "REDISTRIBUTE VGROUP 2 DNODE 1 DNODE 3",
];

/// Statements of standard mode.
pub(super) const STANDARD: &[&str] = &[
    "WITH RECURSIVE a(n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM a WHERE n < 5), b AS (SELECT * FROM a) SELECT * FROM b",
    "SELECT date_bin(INTERVAL '1 hour', ts), avg(v) FILTER (WHERE v > 0) FROM db.m GROUP BY 1 HAVING count(*) > 1",
    "SELECT DISTINCT ON (g) \"A b\", m.* FROM tidemark.db.m ORDER BY g, ts DESC NULLS LAST LIMIT 1 OFFSET 2",
    "SELECT sum(v) OVER (w RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW) FROM t WINDOW w AS (ORDER BY ts)",
    "SELECT * FROM (a LEFT JOIN b USING (ts)) CROSS JOIN LATERAL (SELECT 1) AS l(x) FULL JOIN c ON c.v = l.x",
    "SELECT v::numeric(10, 2), CAST(ts AS timestamp with time zone) AT TIME ZONE 'UTC', EXTRACT(epoch FROM ts) FROM t",
    "SELECT E'a\\n', $$b;$$, $q$c$q$, U&'\\0041', X'ff', 'd''\\' || N'e', -1_000.5e-3 ^ 2 /* a /* b */ */ -- c",
    "SELECT CASE WHEN a IS NOT DISTINCT FROM b THEN 1 ELSE coalesce(a, b) END FROM t WHERE s ILIKE 'a%' ESCAPE '!'",
    "SELECT 1 FROM t WHERE v BETWEEN $1 AND $2 AND g = ANY (ARRAY[1, 2]) AND s !~* $1 AND v IN (SELECT v FROM u)",
    "SELECT substring(s FROM 1 FOR ?), trim(BOTH 'x' FROM s), position('a' IN s), floor(v) FROM t LIMIT ?",
    "(SELECT g FROM t GROUP BY CUBE (g, v), GROUPING SETS ((g), ())) EXCEPT SELECT 1 INTERSECT SELECT 2 FETCH FIRST 1 ROW ONLY",
    "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY v) FROM t TABLESAMPLE SYSTEM (1) FOR UPDATE",
    "EXPLAIN ANALYZE SELECT EXISTS (SELECT * FROM ((SELECT * FROM t) a NATURAL JOIN generate_series(1, 2) g));",
    "CREATE OR REPLACE VIEW \"V\" AS WITH a AS MATERIALIZED (SELECT * FROM t) SELECT * FROM a",
    "CREATE TOPIC p AS SELECT ts, v::bigint FROM m WHERE \"g\" <> 1",
    "DELETE FROM \"t\" WHERE \"tag\" <> 'a'",
];

/// A statement that was sent to TDengine, and those that ran before it.
pub(super) struct Captured {
    pub(super) setup: Vec<String>,
    pub(super) sql: String,
}

pub(super) fn captured() -> Vec<Captured> {
    let text = std::fs::read_to_string(format!("{ROOT}/tests/oracle/sql.jsonl")).unwrap();
    let line = |line| {
        let mut json: serde_json::Value = serde_json::from_str(line).unwrap();
        let setup = serde_json::from_value(json["setup"].take()).unwrap();
        Captured { setup, sql: json["sql"].as_str().unwrap().to_owned() }
    };
    text.lines().map(line).collect()
}

/// The examples of the SQL reference for a mode, in a fixed order.
pub(super) fn documented(dialect: SqlDialect) -> BTreeSet<String> {
    let mut statements = BTreeSet::new();
    for entry in std::fs::read_dir(format!("{ROOT}/docs/sql")).unwrap().map(Result::unwrap) {
        if entry.file_name().to_str().unwrap().starts_with("standard") == (dialect == SqlDialect::Standard) {
            let page = std::fs::read_to_string(entry.path()).unwrap();
            let blocks = page.split("```sql\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
            statements
                .extend(blocks.flat_map(|block| split_statements_in(block, dialect)).map(str::to_owned));
        }
    }
    statements
}
