//! What SET TAG on a key leaves in the target, and the statement in its note.

use super::{DAILY, Meters, SHARED};

const KEYS: &str = "SELECT TAGS k FROM r";

/// Two tables with the key 1, each with a final and a live result.
async fn with_final_results(window: &str) -> Meters {
    let m = Meters::new().await;
    m.create("", "SUM(v)", window).await;
    m.write("a", &[(-9, 6, 1), (-2, 6, 2)]).await;
    m.write("b", &[(-8, 6, 4), (-1, 6, 8)]).await;
    m.run().await;
    m.expire("DATABASE raw", -5).await;
    m
}

/// Runs `sql`, and then the one statement in its note.
async fn follow_note(m: &Meters, sql: &str) {
    let note = m.f.note(sql).await.unwrap();
    let statements = Vec::from_iter(note.lines().filter(|line| line.starts_with("ALTER")));
    let [statement] = statements[..] else { panic!("{note}") };
    m.f.sql(statement).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_key_leaves_no_empty_child() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-3, 6, 1), (-2, 6, 2)]).await;
        m.run().await;
        for key in ["2", "3", "1"] {
            assert_eq!(m.f.note(&format!("ALTER TABLE raw.a SET TAG k = {key}")).await, None);
            assert_eq!(m.run().await, format!("{key}:1 {key}:2"), "{window}");
            assert_eq!(m.f.sql(KEYS).await, [key], "{window}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_note_renames_the_final_results_there_and_back() {
    for window in [DAILY, SHARED] {
        let m = with_final_results(window).await;
        follow_note(&m, "ALTER TABLE USING raw.m SET TAG k = 2 WHERE k = 1").await;
        assert_eq!(m.run().await, "2:1 2:4 2:2 2:8", "{window}");
        // The children of the key 1 have the tag 2 now, and get results again.
        m.f.sql("ALTER TABLE raw.a SET TAG k = 1 raw.b SET TAG k = 1").await;
        assert_eq!(m.run().await, "1:1 1:4 1:2 1:8", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_note_spares_the_tables_that_keep_the_old_value() {
    let m = with_final_results(DAILY).await;
    follow_note(&m, "ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "2:1 1:4 2:2 1:8");

    // No statement could divide the results that both tables share.
    let m = with_final_results(SHARED).await;
    assert_eq!(m.f.note("ALTER TABLE raw.a SET TAG k = 2").await, None);
    assert_eq!(m.run().await, "1:1 1:4 2:2 1:8");
    follow_note(&m, "ALTER TABLE raw.b SET TAG k = 2").await;
    assert_eq!(m.run().await, "2:1 2:4 2:2 2:8");
}
