//! Writes that come while others are on their way to the log share a record, and nobody but the log can tell.
//!
//! The runtime has one thread, and beginning a write does not give it away: the log's tasks run once a test waits.

use std::collections::BTreeSet;

use model::{Code, Version};

use super::*;

/// Begins all, then waits for all: where each landed.
async fn write_at_once(vnode: &Arc<Vnode>, writes: Vec<WriteRequest>) -> Vec<Result<Version>> {
    let mut pending = Vec::new();
    for write in writes {
        pending.push(vnode.begin_write(write).await);
    }
    let mut landed = Vec::new();
    for write in pending {
        let outcome = match write {
            Ok(write) => write.finish().await,
            Err(error) => Err(error),
        };
        landed.push(outcome.map(|outcome| outcome.version));
    }
    landed
}

fn versions(landed: Vec<Result<Version>>) -> Vec<Version> {
    landed.into_iter().collect::<Result<_>>().unwrap()
}

#[tokio::test]
async fn writes_at_once_share_a_record() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = open(dir.path(), &time).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    let names: Vec<String> = (10..30).map(|n| format!("d{n}")).collect();
    let writes = names.iter().map(|name| rows(&[(name, 1, 1), (name, 2, 2)], Some(1))).collect();
    let landed = versions(write_at_once(&vnode, writes).await);
    let records: BTreeSet<_> = landed.iter().copied().collect();
    assert!(records.len() <= 4, "20 writes in {} records", records.len());
    assert!(landed.is_sorted());
    let expected: Vec<_> = names.iter().flat_map(|name| [row(name, 1, 1), row(name, 2, 2)]).collect();
    assert_eq!(scan(&vnode).await, expected);

    let mut reader = subscribe(&vnode, OffsetReset::Earliest).await;
    let read: Vec<Row> = drain(&mut reader).into_iter().flat_map(|(_, rows)| rows).collect();
    assert_eq!(read, expected, "in the order in which they were begun");
    drop(reader);
    let mut replayed = request(OffsetReset::Earliest);
    replayed.options.replay = true;
    let mut reader = vnode.subscribe(replayed).await.unwrap();
    let by_write: Vec<Vec<Row>> = drain(&mut reader).into_iter().map(|(_, rows)| rows).collect();
    let one_by_one: Vec<_> = expected.chunks(2).map(<[Row]>::to_vec).collect();
    assert_eq!(by_write, one_by_one, "a replay sends each write by itself");
    drop(reader);

    crash(vnode).await;
    let vnode = open(dir.path(), &time).await;
    assert_eq!(scan(&vnode).await, expected);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_later_write_wins_within_a_record() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    // Over one another, further on, and back in time.
    let ticks = [5, 5, 5, 5, 6, 7, 5, 4, 7];
    let write = |(v, tick): (i32, &i64)| rows(&[("a", *tick, v), ("b", *tick, v)], Some(1));
    let landed = write_at_once(&vnode, (0..).zip(&ticks).map(write).collect()).await;
    assert!(versions(landed).iter().collect::<BTreeSet<_>>().len() < ticks.len());
    let expected = |table| [row(table, 4, 7), row(table, 5, 6), row(table, 6, 4), row(table, 7, 8)];
    assert_eq!(scan(&vnode).await, [expected("a"), expected("b")].concat());
    vnode.flush().await.unwrap();
    assert_eq!(scan(&vnode).await, [expected("a"), expected("b")].concat());
    vnode.close().await.unwrap();
}

/// A device that sends row by row makes one run of rows, not one per write.
#[tokio::test]
async fn rows_of_one_table_follow_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let write = |tick: i64| rows(&[("a", tick, 1)], Some(1));
    let last = versions(write_at_once(&vnode, (0..50).map(write).collect()).await).pop().unwrap();
    let record = vnode.replica.group.log().reader(last).next().unwrap().unwrap();
    let header = crate::record::DataHeader::decode(&record.body).unwrap();
    let [block] = &header.blocks[..] else { panic!("{} blocks", header.blocks.len()) };
    assert_eq!((block.runs.len(), block.shares.len()), (1, header.writes.len()));
    assert!(header.writes.len() > 40, "{}", header.writes.len());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_write_that_is_refused_takes_no_other_along() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let mut writes: Vec<_> = (0..10).map(|tick| rows(&[("a", tick, 1)], Some(1))).collect();
    writes.insert(6, rows(&[("nobody", 1, 1)], None));
    // Made by the one before, on the way as well.
    writes.push(rows(&[("new", 1, 1)], Some(2)));
    writes.push(rows(&[("new", 2, 1)], None));
    let landed = write_at_once(&vnode, writes).await;
    for (at, landed) in landed.iter().enumerate() {
        assert_eq!(landed.as_ref().err().map(model::Error::code), (at == 6).then_some(Code::TableNotExist));
    }
    assert_eq!(scan(&vnode).await.len(), 12);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_change_of_tables_stands_behind_the_writes_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = open(dir.path(), &time).await;
    with_meter(&vnode).await;
    for round in 0..5 {
        let mut pending = Vec::new();
        for tick in 0..8 {
            pending.push(vnode.begin_write(rows(&[("a", tick, round)], Some(1))).await.unwrap());
        }
        vnode.drop_tables(vec![DropTable { name: "a".into(), if_exists: false }]).await.unwrap();
        for write in pending {
            write.finish().await.unwrap();
        }
        assert_eq!(scan(&vnode).await, [], "round {round}");
    }
    vnode.write(rows(&[("a", 1, 9)], Some(1))).await.unwrap();
    crash(vnode).await;
    let vnode = open(dir.path(), &time).await;
    assert_eq!(scan(&vnode).await, [row("a", 1, 9)]);
    vnode.close().await.unwrap();
}

/// Whoever begins a write may go away at any moment, and those that wait with it are written all the same.
#[tokio::test]
async fn a_write_that_nobody_waits_for_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let mut kept = Vec::new();
    for tick in 0..20 {
        let write = vnode.begin_write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
        kept.extend((tick % 2 == 0).then_some(write));
    }
    for write in kept {
        write.finish().await.unwrap();
    }
    assert_eq!(scan(&vnode).await.len(), 20);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_table_that_found_no_room_on_the_disk_is_not_there() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk) = on_a_small_disk(dir.path()).await;
    disk.set_capacity(Some(3 << 20));
    // Some 40 KB each, so that those which share a record need more than is left, sooner or later.
    let ticks: Vec<i64> = (0..2_000).collect();
    let mut tables = (0..).map(|n| format!("d{n}"));
    let (made, refused) = loop {
        let names: Vec<String> = tables.by_ref().take(8).collect();
        let write = |name: &String| {
            let some: Vec<_> = ticks.iter().map(|tick| (name.as_str(), *tick, 7)).collect();
            rows(&some, Some(1))
        };
        let landed = write_at_once(&vnode, names.iter().map(write).collect()).await;
        let of = |is_made: bool| {
            let landed = names.iter().zip(&landed).filter(move |(_, landed)| landed.is_ok() == is_made);
            landed.map(|(name, _)| name.clone()).collect::<Vec<_>>()
        };
        if landed.iter().any(Result::is_err) {
            break (of(true), of(false));
        }
    };
    disk.set_capacity(None);
    for name in refused {
        assert!(vnode.table(&name).is_none(), "{name}");
        // Were it still thought to be on its way, this would be written for a table that never comes.
        let error = vnode.write(rows(&[(&name, 1, 1)], None)).await.unwrap_err();
        assert_eq!(error.code(), Code::TableNotExist, "{name}");
    }
    for name in made {
        vnode.write(rows(&[(&name, 1, 1)], None)).await.unwrap();
    }
    vnode.close().await.unwrap();
}

/// The large write goes by itself, behind those that wait, and names a table that one of them makes.
#[tokio::test]
async fn no_write_rests_on_a_table_that_found_no_room() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk) = on_a_small_disk(dir.path()).await;
    disk.set_capacity(Some(3 << 20));
    let written = |name: &str, ticks: std::ops::Range<i64>, zone| {
        rows(&ticks.map(|tick| (name, tick, 7)).collect::<Vec<_>>(), zone)
    };
    let (mut refused_alone, mut expected) = (0, 0);
    for round in 0..200 {
        let name = format!("d{round}");
        // Two are on their way, five wait and come to some 200 KB, the last takes 80 KB.
        let mut writes = vec![written("a", 0..1, Some(1)), written("a", 1..2, Some(1))];
        writes.extend((0..5).map(|at| written(&name, at * 2_000..(at + 1) * 2_000, Some(1))));
        writes.push(written(&name, 0..4_000, None));
        let landed = write_at_once(&vnode, writes).await;
        let of_new = &landed[2..];
        refused_alone += usize::from(of_new[0].is_err() && landed[0].is_ok());
        expected += if of_new.iter().all(Result::is_ok) { 10_000 } else { 0 };
        if of_new[0].is_err() {
            assert!(of_new[5].is_err(), "round {round}: rows of a table that never came");
        }
        if landed[0].is_err() {
            break;
        }
    }
    assert!(refused_alone > 0, "the disk has to be full for the large ones first");
    disk.set_capacity(None);
    let found = scan(&vnode).await;
    assert_eq!(found.iter().filter(|(table, ..)| table != "a").count(), expected);
    vnode.close().await.unwrap();
}

/// Whoever goes away while a record is being queued, and whoever does not look at what was queued for it, keeps nobody up.
#[tokio::test]
async fn callers_that_go_away_in_the_middle_harm_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let large: Vec<_> = (0..60_000).map(|tick| ("big", tick, 7)).collect();
    let unseen = vnode.begin_write(rows(&[("unseen", 1, 1)], Some(1))).await.unwrap();
    let mut left = 0;
    for tick in 0..20 {
        let mut write = Box::pin(vnode.begin_write(rows(&large, Some(1))));
        // Only as far as it comes without waiting.
        left += usize::from(futures::poll!(&mut write).is_pending());
        drop(write);
        vnode.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
    }
    assert!(left > 0, "none was left in the middle");
    unseen.finish().await.unwrap();
    let found = scan(&vnode).await;
    assert_eq!(found.iter().filter(|(table, ..)| table == "a").count(), 20);
    vnode.close().await.unwrap();
}
