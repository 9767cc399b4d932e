//! The notes of DELETE and DROP TABLE on the streams whose results they change.

use engine::{Outcome, Session};
use model::Zone;

use super::{Fixture, PASSWORD, log_in};

async fn note_for(f: &Fixture, session: &Session, sql: &str) -> String {
    let cx = f.engine.context(Some("d".into()), Zone::UTC);
    match f.engine.execute(session, &cx, sql).await.unwrap() {
        Outcome::Noted(note) | Outcome::Warned { note, .. } => note,
        _ => String::new(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_and_drop_name_the_streams_that_the_user_may_see() {
    let f = Fixture::new().await;
    f.sql("INSERT INTO a USING s TAGS (1) VALUES (1, 1) (2, 2) (3, 3) b USING s TAGS (2) VALUES (1, 1)")
        .await;
    f.sql("CREATE TABLE other (ts TIMESTAMP, v INT)").await;
    f.sql("INSERT INTO other VALUES (1, 1)").await;
    for (name, source) in [("hourly", "s"), ("chained", "hourly_sums"), ("only_b", "b")] {
        f.sql(&format!(
            "CREATE STREAM {name} INTO {name}_sums AS SELECT _wstart AS ts, SUM(v) AS v FROM {source} INTERVAL(1h)"
        ))
        .await;
    }
    f.sql("GRANT WRITE ON d.* TO u").await;
    let writer = log_in(&f.engine, "u", PASSWORD).await;

    for (session, sql, expected) in [
        (&f.root, "DELETE FROM a WHERE ts = 1", ": hourly, chained; "),
        (&writer, "DELETE FROM a WHERE ts = 2", ": 2 not visible to you; "),
        (&f.root, "DROP TABLE a", ": hourly, chained; "),
    ] {
        let note = note_for(&f, session, sql).await;
        assert!(note.contains(expected) && note.contains("use KEEP"), "{sql}: {note}");
    }
    for sql in
        ["DELETE FROM s WHERE ts = 9", "DELETE FROM other", "DROP TABLE other", "DROP TABLE IF EXISTS a"]
    {
        assert_eq!(note_for(&f, &f.root, sql).await, "", "{sql}");
    }
    let note = note_for(&f, &f.root, "DROP TABLE b").await;
    assert!(note.contains(": hourly, chained; ") && note.ends_with("and fail: only_b"), "{note}");
}
