//! The tables of a standard query, on which authorization depends.

use model::Code;

use super::{error, query};

fn tables(sql: &str) -> String {
    let mut names: Vec<String> = query(sql).tables.iter().map(ToString::to_string).collect();
    names.sort();
    names.join(" ")
}

#[test]
fn subqueries_are_found_in_every_clause() {
    for sql in [
        "SELECT #",
        "SELECT DISTINCT ON (#) 1",
        "SELECT 1 WHERE 1 IN # OR false",
        "SELECT 1 WHERE NOT EXISTS #",
        "SELECT 1 WHERE 1 > ALL #",
        "SELECT 1 GROUP BY ROLLUP (1 + #)",
        "SELECT 1 HAVING # > 0",
        "SELECT 1 ORDER BY #",
        "SELECT 1 LIMIT #",
        "SELECT 1 OFFSET #",
        "SELECT 1 FROM (SELECT 1) a QUALIFY # > 0",
        "SELECT sum(1) FILTER (WHERE # > 0)",
        "SELECT string_agg('a', ',' ORDER BY #)",
        "SELECT mode() WITHIN GROUP (ORDER BY #)",
        "SELECT sum(1) OVER (PARTITION BY #)",
        "SELECT sum(1) OVER (ORDER BY 1 ROWS # PRECEDING)",
        "SELECT CASE WHEN true THEN 1 ELSE abs(#::int) END",
        "SELECT ARRAY#",
        "SELECT 1 IS DISTINCT FROM #",
        "VALUES (1), (#)",
        "SELECT * FROM # a",
        "SELECT * FROM (SELECT 1) a, LATERAL # b",
        "SELECT * FROM ((SELECT 1) a JOIN # b ON true)",
        "SELECT * FROM (SELECT 1) a JOIN (SELECT 1) b ON # > 0",
        "SELECT * FROM generate_series(1, #)",
        "SELECT * FROM unnest(ARRAY[#])",
        "SELECT 1 UNION SELECT 2 EXCEPT #",
        "WITH unused AS # SELECT 1",
    ] {
        assert_eq!(tables(&sql.replace('#', "(SELECT v FROM d.secret)")), "d.secret", "{sql}");
    }
}

#[test]
fn a_cte_hides_a_table_only_in_its_scope() {
    for (sql, expected) in [
        ("WITH a AS (SELECT * FROM t) SELECT * FROM a, A", "t"),
        ("WITH a AS (SELECT * FROM a) SELECT * FROM a", "a"),
        ("WITH a AS (SELECT * FROM b), b AS (SELECT * FROM a) SELECT * FROM b", "b"),
        ("WITH a AS (SELECT 1) SELECT * FROM db.a, \"A\"", "A db.a"),
        ("SELECT * FROM (WITH a AS (SELECT 1) SELECT * FROM a) x, a", "a"),
        ("(WITH a AS (SELECT 1) SELECT * FROM a) UNION SELECT * FROM a", "a"),
        ("WITH a AS (WITH b AS (SELECT 1) SELECT * FROM b) SELECT * FROM b", "b"),
        ("WITH a AS (SELECT 1) SELECT (WITH a AS (SELECT * FROM a) SELECT * FROM a)", ""),
        ("WITH a AS (SELECT 1) SELECT 1 ORDER BY (SELECT * FROM a)", ""),
        ("WITH RECURSIVE a AS (SELECT v FROM t UNION SELECT v FROM a) SELECT * FROM a", "t"),
        ("WITH a AS (SELECT v FROM t UNION SELECT v FROM a) SELECT * FROM a", "a t"),
        ("SELECT * FROM t AS a WHERE EXISTS (SELECT * FROM a)", "a t"),
    ] {
        assert_eq!(tables(sql), expected, "{sql}");
    }
    let forward = "WITH RECURSIVE a AS (SELECT * FROM b), b AS (SELECT 1) SELECT * FROM a";
    assert_eq!(error(forward).code(), Code::NotSupported);
    assert_eq!(error("WITH a AS (SELECT 1), A AS (SELECT 2) SELECT 1").code(), Code::Syntax);
}

#[test]
fn names_fold_as_in_postgresql() {
    assert_eq!(tables("SELECT * FROM Db.T, \"Db\".\"T \"\"1\"\"\", TIDEMARK.x.y"), "Db.T \"1\" db.t x.y");
    for name in ["other.db.t", "a.b.c.d", "\"a.b\".t", &"t".repeat(513)] {
        assert_eq!(error(&format!("SELECT * FROM {name}")).code(), Code::InvalidIdentifier, "{name}");
    }
}
