//! Cases from the field about NULL and Unicode.

use super::script::Session;

#[tokio::test(flavor = "multi_thread")]
async fn pages_add_up_to_the_whole_result() {
    check_pages(&[37, 100]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: runs a thousand queries"]
async fn extended_small_pages_add_up_to_the_whole_result() {
    check_pages(&[7, 10]).await;
}

async fn check_pages(sizes: &[usize]) {
    let mut session = Session::start().await;
    session.run("CREATE TABLE t (ts TIMESTAMP, v INT)").await;
    let value = |row: usize| if row.is_multiple_of(3) { "NULL".to_owned() } else { row.to_string() };
    for (parity, then) in [(0, "FLUSH DATABASE d"), (1, "")] {
        let rows = Vec::from_iter((parity..2000).step_by(2).map(|row| format!("({row}, {})", value(row))));
        session.run(&format!("INSERT INTO t VALUES {}\n{then}", rows.join(" "))).await;
    }
    let ascending = Vec::from_iter((0..2000).map(value));
    let descending = Vec::from_iter((0..2000).rev().map(value));
    for (order, expected) in [("", ascending), ("ORDER BY ts DESC", descending)] {
        for &size in sizes {
            for (number, page) in expected.chunks(size).enumerate() {
                let sql = format!("SELECT v FROM t {order} LIMIT {size} OFFSET {}", number * size);
                assert_eq!(session.rows(&sql).await, page, "{sql}");
            }
        }
    }
}

/// Standard SQL has three-valued logic. In the dialect a comparison with NULL is false, so its negation is true.
#[tokio::test(flavor = "multi_thread")]
async fn unknown_conditions_in_each_type() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, id INT, i INT, u BIGINT UNSIGNED, d DOUBLE, s VARCHAR(4))
             INSERT INTO t VALUES (1000, 1, NULL, NULL, NULL, NULL) (2000, 2, 3, 3, 3, '3')",
        )
        .await;
    for (c, zero, one) in [("i", "0", "1"), ("u", "0", "1"), ("d", "0", "1"), ("s", "'0'", "'1'")] {
        for (condition, standard, dialect) in [
            (format!("NOT ({c} <> {zero})"), "none", "1"),
            (format!("NOT ({c} = {zero})"), "2", "1; 2"),
            (format!("{c} <> NULL"), "none", "none"),
            (format!("{c} = NULL"), "none", "none"),
            (format!("NOT ({c} IS NULL)"), "2", "2"),
            (format!("{c} NOT IN ({one}, NULL)"), "none", "none"),
            ("NULL OR TRUE".to_owned(), "1; 2", "1; 2"),
            (format!("({c} > {one}) IS NULL"), "1", "none"),
        ] {
            for (mode, expected) in [("tdengine", dialect), ("standard", standard)] {
                let select = format!("SELECT id FROM t WHERE {condition} ORDER BY id => {expected}");
                session.run(&format!("-- {mode}\nSET sql_dialect = '{mode}'\n{select}")).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn extracting_time_ranges_keeps_the_meaning_of_where() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES (5000, 7)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT v FROM t WHERE (ts BETWEEN 5000 AND 5001) OR (1 < 2) => 7
             SELECT v FROM t WHERE (ts BETWEEN 6000 AND 6001) OR (1 < 2) => 7
             SELECT v FROM t WHERE ts IN (1) AND ts BETWEEN 5100 AND 5100 => none
             SELECT v FROM t WHERE ts > 5000 AND ts < 5000 => none
             SELECT v FROM t WHERE ts = 5000 OR v = 99 => 7
             SELECT v FROM t WHERE ts = 1 OR v = 7 => 7",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_underscore_matches_one_code_point() {
    let mut session = Session::start().await;
    session.run("CREATE TABLE t (ts TIMESTAMP, n NCHAR(4), s VARCHAR(16))").await;
    for (ts, text) in ["A", "é", "中", "🙂", "e\u{301}", "中_", "中文"].iter().enumerate() {
        session.run(&format!("INSERT INTO t VALUES ({ts}, '{text}', '{text}')")).await;
    }
    // As in TDengine, the dialect matches a VARCHAR byte by byte.
    session.run("SELECT s FROM t WHERE s LIKE '_' => 'A'\nSELECT s FROM t WHERE s LIKE '__' => 'é'").await;
    for (mode, c) in [("tdengine", "n"), ("standard", "n"), ("standard", "s")] {
        let script = format!(
            "SET sql_dialect = '{mode}'
             SELECT {c} FROM t WHERE {c} LIKE '_' => in any order 'A'; 'é'; '中'; '🙂'
             SELECT {c} FROM t WHERE {c} LIKE '__' => in any order 'e\u{301}'; '中_'; '中文'
             SELECT {c} FROM t WHERE {c} LIKE '%🙂%' => '🙂'
             SELECT {c} FROM t WHERE {c} LIKE '中_' => in any order '中_'; '中文'
             SELECT {c} FROM t WHERE {c} LIKE '中\\_' => '中_'"
        );
        session.run(&script).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_on_null_can_be_distinct_values_and_group_keys() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, s VARCHAR(4))
             INSERT INTO t VALUES (1, 'a') (2, NULL) (3, 'b') (4, 'a')
             SELECT DISTINCT s = 'a' FROM t => in any order true; false
             SELECT DISTINCT s LIKE 'a%' FROM t => in any order true; false
             SELECT s = 'a' FROM t UNION SELECT s = 'b' FROM t => in any order true; false
             SELECT c, COUNT(*) FROM (SELECT s = 'a' AS c FROM t) GROUP BY c => in any order true,2; false,2",
        )
        .await;
}
