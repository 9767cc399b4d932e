//! Delivery across SPLIT VGROUP.

use super::receiver::{Answer, OK, Receiver};
use super::{Fixture, RETRY_FOR_EVER, TABLES, create_statement};
use crate::support::{number, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_child_is_delivered_after_the_backlog_of_its_parent() {
    let (fixture, tables, nameless) = (Fixture::start().await, Receiver::start(), Receiver::start());
    // The messages of this topic do not say which table they belong to.
    fixture.run("CREATE TOPIC numbers AS SELECT v FROM d.m").await;
    let keys = format!("{RETRY_FOR_EVER}, 'maxPauseBetweenRetriesSec' = 1");
    for (topic, receiver) in [("readings", &tables), ("numbers", &nameless)] {
        receiver.answer(|request| if request.value() < 100 { Answer::Status(503) } else { OK });
        fixture
            .run(
                &create_statement(topic, &receiver.url(), &keys)
                    .replace("TOPIC readings", &format!("TOPIC {topic}")),
            )
            .await;
    }
    fixture.write(0..100).await;
    let first = "SELECT min(vgroup_id) FROM information_schema.ins_vgroups WHERE db_name = 'd'";
    let split = format!("SPLIT VGROUP {}", number(&fixture.0, first).await);
    tokio::join!(fixture.run(&split), async {
        for start in (100..500).step_by(20) {
            fixture.write(start..start + 20).await;
        }
    });
    fixture.write(500..600).await;

    // The children are assigned and have rows, while their parent is retried.
    wait_for("the children are assigned", || async {
        fixture.column::<i64>("SHOW EXECUTORS", "partitions").await == [2 * 4]
    })
    .await;
    let retries = fixture.shown::<i64>("numbers", "retries").await.unwrap();
    wait_for("further retries", || async { fixture.shown("numbers", "retries").await > Some(retries + 2) })
        .await;
    for (name, receiver) in [("readings", &tables), ("numbers", &nameless)] {
        assert_eq!(receiver.values(), [0_i64; 0], "{name}");
        receiver.answer(|_| OK);
    }
    for (name, receiver) in [("readings", &tables), ("numbers", &nameless)] {
        fixture.await_count(name, "processed", 600).await;
        let mut values = Vec::from_iter(receiver.accepted().iter().map(|request| request.value()));
        // The sort is stable, so it keeps each table's order of arrival.
        values.sort_by_key(|v| v % TABLES);
        assert_eq!(
            values,
            Vec::from_iter((0..TABLES).flat_map(|table| (table..600).step_by(TABLES as usize)))
        );
    }
}
