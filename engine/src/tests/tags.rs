//! Statements that select or change child tables by their tags.

use std::assert_matches;

use model::{Code, Zone};

use super::Fixture;
use crate::Outcome;

/// Adds the super table `m` with the children `c0`, `c1` and so on. Child `i` has the tags `i % 3` and `site-i`.
async fn with_children(count: usize) -> Fixture {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (g INT, h VARCHAR(10))").await;
    let blocks =
        (0..count).map(|i| format!("c{i} USING m TAGS ({}, 'site-{i}') VALUES (1, 1) (2, 2) ", i % 3));
    f.sql(&format!("INSERT INTO {}", String::from_iter(blocks))).await;
    f
}

async fn code(f: &Fixture, sql: &str) -> Code {
    f.try_sql(&f.root, sql).await.unwrap_err().code()
}

#[tokio::test]
async fn listed_tables_change_together_or_not_at_all() {
    let f = with_children(3).await;
    f.sql("CREATE TABLE n (ts TIMESTAMP, v INT)").await;
    for (other, expected) in [
        ("c1 SET TAG h = 'far too long'", Code::ValueTooLong),
        ("c1 SET TAG x = 1", Code::InvalidAlter),
        ("missing SET TAG g = 1", Code::TableNotExist),
        ("n SET TAG g = 1", Code::InvalidAlter),
        ("m SET TAG g = 1", Code::InvalidAlter),
    ] {
        assert_eq!(code(&f, &format!("ALTER TABLE c0 SET TAG g = 9 {other}")).await, expected, "{other}");
    }
    assert_eq!(f.sql("SELECT TAGS g FROM m ORDER BY tbname").await, ["0", "1", "2"]);

    f.sql("ALTER TABLE c0 SET TAG g = 7, h = 'x' d.c2 SET TAG g = 8 c0 SET TAG g = 9").await;
    assert_eq!(f.sql("SELECT TAGS g FROM m ORDER BY tbname").await, ["9", "1", "8"]);
    assert_eq!(f.sql("SELECT TAGS tbname FROM m WHERE h = 'x'").await, ["c0"]);
}

#[tokio::test]
async fn a_filter_selects_the_children_by_their_old_tags() {
    let f = with_children(900).await;
    let count =
        async |condition: &str| f.sql(&format!("SELECT TAGS tbname FROM m WHERE {condition}")).await.len();
    f.sql("ALTER TABLE USING m SET TAG g = 2 WHERE g = 1").await;
    assert_eq!((count("g = 0").await, count("g = 2").await), (300, 600));

    // Only the results for three digits are too long.
    let long = "ALTER TABLE USING m SET TAG h = REGEXP_REPLACE(h, 'site', 'station')";
    assert_eq!(code(&f, long).await, Code::ValueTooLong);
    assert_eq!(count("h LIKE 'site-%'").await, 900);

    f.sql("ALTER TABLE c1 SET TAG h = NULL").await;
    f.sql("ALTER TABLE USING m SET TAG h = REGEXP_REPLACE(h, '([a-z]+)-([0-9]+)', '$2ä$$1'), g = 5 WHERE tbname IN ('c1', 'c12')").await;
    assert_eq!(f.sql("SELECT TAGS h FROM m WHERE g = 5 ORDER BY tbname").await, ["", "12ä$site"]);

    for rest in
        ["g = 1 WHERE v = 1", "g = 1 WHERE ts > 1", "g = 1 WHERE g = 'x'", "g = REGEXP_REPLACE(g, '1', '2')"]
    {
        assert_eq!(
            code(&f, &format!("ALTER TABLE USING m SET TAG {rest}")).await,
            Code::InvalidAlter,
            "{rest}"
        );
    }
    f.sql("ALTER TABLE USING m SET TAG g = 1 WHERE 1 = 0").await;
    assert_eq!(count("g = 1").await, 0);
}

#[tokio::test]
async fn delete_from_a_child_tests_its_tags() {
    let f = with_children(4).await;
    for condition in ["g = 1", "g <> 'x'", "tbname = 'c3'", "g = 0 AND h = 'site-3'", "g = 0 AND ts > 1"] {
        f.sql(&format!("DELETE FROM c0 WHERE {condition}")).await;
    }
    assert_eq!(f.sql("SELECT v FROM c0").await, ["1"]);
    f.sql("DELETE FROM c0 WHERE tbname IN ('c0', 'c1') AND h = \"site-0\"").await;
    assert_eq!(
        f.sql("SELECT COUNT(*) FROM m PARTITION BY tbname ORDER BY tbname").await,
        ["0", "2", "2", "2"]
    );
    // Its tag is 0, which text without a number does not equal.
    f.sql("DELETE FROM c3 WHERE g = 'x'").await;
    assert_eq!(f.sql("SELECT COUNT(*) FROM c3").await, ["2"]);
}

#[tokio::test]
async fn indexes_are_accepted_with_a_note() {
    let f = with_children(1).await;
    let cx = f.engine.context(Some("d".into()), Zone::UTC);
    for sql in ["CREATE INDEX i ON m (h)", "CREATE INDEX IF NOT EXISTS d.i ON d.m (g)", "DROP INDEX i"] {
        let outcome = f.engine.execute(&f.root, &cx, sql).await.unwrap();
        assert_matches!(outcome, Outcome::Noted(note) if note.contains("first use"), "{sql}");
    }
    assert_eq!(code(&f, "CREATE INDEX i ON m (v)").await, Code::InvalidTag);
    assert_eq!(code(&f, "CREATE INDEX i ON c0 (g)").await, Code::StableNotExist);
    assert_eq!(code(&f, "CREATE INDEX i ON missing (g)").await, Code::TableNotExist);
}

#[tokio::test]
async fn the_distribution_of_a_child_has_its_own_rows() {
    let f = with_children(9).await;
    let lines = f.sql("SHOW TABLE DISTRIBUTED c1").await;
    assert_eq!(lines, ["Total_Size=[0.00 KB]", "Total_Rows=[2]", "Total_Files=[0] Total_Vgroups=[1]"]);
    f.sql("FLUSH DATABASE d").await;
    let lines = f.sql("SHOW TABLE DISTRIBUTED c1").await;
    assert_eq!(lines[1..], ["Total_Rows=[2]", "Total_Files=[1] Total_Vgroups=[1]"]);
    assert_ne!(lines[0], "Total_Size=[0.00 KB]");
}
