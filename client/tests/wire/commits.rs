//! Commits over a stream that stays open.

use std::sync::Arc;

use client::Consumer;
use futures::FutureExt as _;
use parking_lot::Mutex;

use crate::{ANY, Disk, PATIENCE, Run, consumer};

/// Commits the next message, which is stored when that returns.
async fn commit_next(consumer: &Consumer, disk: &Mutex<Disk>) {
    let message = consumer.poll(PATIENCE).await.unwrap().unwrap();
    consumer.commit_sync(&message).await.unwrap();
    assert_eq!(disk.lock().committed, Some(message.next().cast_unsigned()));
}

fn streams_and_calls(disk: &Mutex<Disk>) -> (usize, usize) {
    let disk = disk.lock();
    (disk.commit_streams, disk.commit_calls)
}

#[tokio::test]
async fn commits_share_a_stream_that_a_restart_replaces() {
    let disk = Arc::new(Mutex::new(Disk { versions: 9, ..Disk::default() }));
    let run = Run::start(&disk, ANY, "one").await;
    let consumer = consumer(&run).await;
    for _ in 0..3 {
        commit_next(&consumer, &disk).await;
    }
    assert_eq!(streams_and_calls(&disk), (1, 0));

    let _run = Run::start(&disk, run.kill(), "two").await;
    for _ in 0..3 {
        commit_next(&consumer, &disk).await;
    }
    assert_eq!(streams_and_calls(&disk).0, 2);
}

#[tokio::test]
async fn the_response_to_a_cancelled_commit_reaches_no_other() {
    let disk = Arc::new(Mutex::new(Disk { versions: 9, ..Disk::default() }));
    let run = Run::start(&disk, ANY, "one").await;
    let consumer = consumer(&run).await;
    commit_next(&consumer, &disk).await;
    let message = consumer.poll(PATIENCE).await.unwrap().unwrap();
    assert!(consumer.commit_sync(&message).now_or_never().is_none());

    let message = consumer.poll(PATIENCE).await.unwrap().unwrap();
    consumer.commit_sync(&message).await.unwrap();
    assert_eq!(streams_and_calls(&disk), (2, 0));
}
