//! A transaction block that stops at any of its requests is finished as a whole.

use super::Fixture;
use super::block::{run, stop_at};
use crate::TransactionBlock;

const BLOCK: &str = "DELETE FROM s WHERE ts < '2024-01-02'; INSERT INTO c VALUES ('2024-01-01', 9); DELETE FROM s; \
                     DROP TABLE t; CREATE TABLE t (ts timestamptz, v int, w int)";

/// The rows of `s` and `t`, and the columns of `t`.
async fn state(fixture: &Fixture) -> [Vec<String>; 3] {
    [
        fixture.sql("SELECT v FROM s ORDER BY ts").await,
        fixture.sql("SELECT v FROM t").await,
        fixture.sql("DESCRIBE t").await,
    ]
}

/// Returns the state before the block, and after its end or its crash at that request. The flag says whether it has crashed.
async fn crash(
    slot: &mut Option<Fixture>,
    commits: bool,
    method: &'static str,
    skipped: usize,
) -> ([[Vec<String>; 3]; 2], bool) {
    let fixture = slot.as_ref().unwrap();
    for table in fixture.sql("SHOW TABLES").await {
        fixture.sql(&format!("DROP TABLE {table}")).await;
    }
    fixture.sql("CREATE TABLE t (ts TIMESTAMP, v INT)").await;
    fixture.sql("INSERT INTO t VALUES ('2024-01-01', 1) c USING s TAGS (7) VALUES ('2024-01-01', 1) ('2024-01-03', 2)").await;
    let (before, has_stopped) = (state(fixture).await, stop_at(fixture, method, skipped));
    let whole = async {
        let mut block = TransactionBlock::default();
        run(fixture, &mut block, BLOCK).await.unwrap();
        if commits {
            fixture.engine.commit_block(&fixture.root, block).await.unwrap();
        } else {
            fixture.engine.roll_back_block(block).await;
        }
    };
    let has_crashed = tokio::select! {
        () = Box::pin(whole) => false,
        _ = has_stopped => true,
    };
    fixture.router.script.lock().interruption = None;
    let fixture = slot.take().unwrap();
    let fixture = slot.insert(if has_crashed { fixture.restart().await } else { fixture });
    fixture.engine.finish_abandoned_blocks().await;
    let tables = fixture.sql("SHOW TABLES").await;
    assert!(tables.iter().all(|name| !name.contains("_saved_")), "{method} {skipped}: {tables:?}");
    assert!(fixture.engine.metadata().saved_copies().by_block.is_empty(), "{method} {skipped}");
    ([before, state(fixture).await], has_crashed)
}

#[tokio::test]
async fn a_crash_in_a_block_or_its_rollback_leaves_the_old_rows() {
    let mut fixture = Some(Fixture::new().await);
    for method in ["define", "begin_write", "delete"] {
        for skipped in 0.. {
            let ([before, after], has_crashed) = crash(&mut fixture, false, method, skipped).await;
            assert_eq!(after, before, "{method} {skipped}");
            if !has_crashed {
                assert!(skipped > 1, "{method}");
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_crash_in_commit_restores_all_copies_or_none() {
    let (mut fixture, mut completed) = (Some(Fixture::new().await), 0);
    let ([before, after], _) = crash(&mut fixture, true, "sync", 0).await;
    assert_eq!(after, before, "the rows of the block were not durable");
    for skipped in 0.. {
        let ([before, after], has_crashed) = crash(&mut fixture, true, "define", skipped).await;
        if after != before {
            assert_eq!(after, [vec![], vec![], vec!["ts", "v", "w"]], "{skipped}");
            completed += usize::from(has_crashed);
        }
        if !has_crashed {
            break;
        }
    }
    assert_eq!(completed, 2, "before the DROP of each copy");
}

#[tokio::test]
async fn a_block_has_one_copy_of_a_table_and_nobody_finishes_it_while_it_is_open() {
    let (fixture, mut block) = (Fixture::new().await, TransactionBlock::default());
    fixture.sql("INSERT INTO c USING s TAGS (7) VALUES ('2024-01-01', 1) ('2024-01-02', 2)").await;
    for value in 3..6 {
        run(&fixture, &mut block, &format!("DELETE FROM c; INSERT INTO c VALUES ('2024-01-01', {value})"))
            .await
            .unwrap();
    }
    fixture.engine.finish_abandoned_blocks().await;
    assert_eq!(fixture.sql("SELECT v FROM c").await, ["5"]);
    let [copy] = &fixture.sql("SHOW TABLES LIKE 'c_saved%'").await[..] else { panic!("not one copy") };
    assert_eq!(fixture.sql(&format!("SELECT v FROM {copy}")).await, ["1", "2"]);

    let savepoint = block.count();
    block.set_savepoint(savepoint);
    run(&fixture, &mut block, "DELETE FROM c").await.unwrap();
    fixture.engine.roll_back_block(block.split_off(savepoint)).await;
    assert_eq!(fixture.sql("SELECT v FROM c").await, ["5"]);

    drop(block);
    let fixture = fixture.restart().await;
    fixture.engine.finish_abandoned_blocks().await;
    assert_eq!(fixture.sql("SELECT v FROM c").await, ["1", "2"]);
}

#[tokio::test]
async fn open_blocks_on_one_table_are_rolled_back_from_the_newest() {
    let fixture = Fixture::new().await;
    fixture.sql("INSERT INTO c USING s TAGS (7) VALUES ('2024-01-01', 1)").await;
    let mut blocks = Vec::from_iter((0..6).map(|_| TransactionBlock::default()));
    for (value, block) in (2..).zip(&mut blocks) {
        run(&fixture, block, &format!("DELETE FROM c; INSERT INTO c VALUES ('2024-01-01', {value})"))
            .await
            .unwrap();
    }
    drop(blocks);
    fixture.engine.finish_abandoned_blocks().await;
    assert_eq!(fixture.sql("SELECT v FROM c").await, ["1"]);
}

#[tokio::test]
async fn a_delete_that_arrives_after_the_restore_is_refused() {
    let (fixture, mut block) = (Fixture::new().await, TransactionBlock::default());
    fixture.sql("INSERT INTO c USING s TAGS (7) VALUES ('2024-01-01', 1)").await;
    let cx = fixture.load_context();
    fixture.engine.admit_to_block(&fixture.root, &cx, &mut block, "DELETE FROM c").await.unwrap();
    let (session, engine) = (block.attach(&fixture.root), std::sync::Arc::clone(&fixture.engine));
    let saved = session.saved_rows.clone().unwrap();
    let take_over = async move {
        saved.copies.lock().await.clear();
        engine.finish_abandoned_blocks().await;
    };
    fixture.router.script.lock().interruption = Some(("delete", Box::pin(take_over)));
    let error = fixture.engine.execute(&session, &cx, "DELETE FROM c").await.unwrap_err();
    assert_eq!(error.code(), model::Code::BlockRolledBack);
    assert_eq!(fixture.sql("SELECT v FROM c").await, ["1"]);
}

#[tokio::test]
async fn a_restore_is_not_repeated_over_later_changes() {
    let (fixture, mut block) = (Fixture::new().await, TransactionBlock::default());
    fixture.sql("INSERT INTO c USING s TAGS (7) VALUES ('2024-01-01', 1)").await;
    run(&fixture, &mut block, "DELETE FROM c").await.unwrap();
    // The first two create and drop the table for replaced rows.
    let has_stopped = stop_at(&fixture, "define", 2);
    tokio::select! {
        _ = fixture.engine.roll_back_block(block) => panic!("the copy was dropped"),
        _ = has_stopped => {}
    }
    assert_eq!(fixture.sql("SELECT v FROM c").await, ["1"]);
    fixture.sql("INSERT INTO c VALUES ('2024-01-01', 2)").await;
    fixture.engine.finish_abandoned_blocks().await;
    assert_eq!(fixture.sql("SELECT v FROM c").await, ["2"]);
    assert_eq!(fixture.sql("SHOW TABLES").await, ["c"]);
}
