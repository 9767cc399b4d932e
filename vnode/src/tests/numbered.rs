//! Reading and searching by row number.

use std::collections::{BTreeMap, BTreeSet};

use futures::FutureExt as _;
use model::{Code, Version};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::reading::select_topic;
use super::row_numbers::kill_untracked;
use super::*;
use crate::record::DataRecord;
use crate::subscribe::{NumberedReader, RowBatch, RowBounds, RowRequest, RowSearch};

const NS_PER_S: i64 = 1_000_000_000;

/// A row's number, its table if the block names one, and its second column.
type Numbered = (u64, String, i32);

const fn from(from: u64) -> RowRequest {
    RowRequest { from, rows_max: usize::MAX, bytes_max: usize::MAX }
}

/// The rows of a batch as another dnode gets them.
fn rows_of(batch: &RowBatch) -> Vec<Numbered> {
    let received = RowBatch::decode(batch.encode().unwrap()).unwrap();
    assert_eq!(
        (received.next, received.bounds, received.has_table),
        (batch.next, batch.bounds, batch.has_table)
    );
    let mut found = Vec::new();
    for (block, sent) in received.blocks.iter().zip(&batch.blocks) {
        assert_eq!((&block.received_ns, &block.rows.schema), (&sent.received_ns, &sent.rows.schema));
        let columns = block.rows.columns().unwrap();
        let tables =
            block.rows.tables.iter().flat_map(|(name, rows)| std::iter::repeat_n(name, rows as usize));
        let named = block.numbers.iter().zip(tables.chain(std::iter::repeat("")));
        let rows = named.zip(columns[1].as_primitive::<Int32Type>().values().iter());
        found.extend(rows.map(|((number, table), v)| (*number, table.to_owned(), *v)));
    }
    found
}

/// Numbers and values up to the end.
async fn read_all(reader: &mut NumberedReader, mut next: u64) -> Vec<(u64, i32)> {
    let mut found = Vec::new();
    loop {
        let batch = reader.read(from(next)).await.unwrap();
        if batch.next == next {
            return found;
        }
        found.extend(rows_of(&batch).into_iter().map(|(number, _, v)| (number, v)));
        next = batch.next;
    }
}

async fn write_values(vnode: &Arc<Vnode>, values: std::ops::Range<i32>) -> Version {
    let values = Vec::from_iter(values.map(|v| ("a", i64::from(v), v)));
    vnode.write(rows(&values, Some(1))).await.unwrap().version
}

async fn with_database_topic(dir: &Path, clock: &Arc<ManualClock>) -> Arc<Vnode> {
    let vnode = open(dir, clock).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    vnode
}

/// The record and the value of every written row, in the order of the WAL.
fn logged_rows(vnode: &Vnode) -> Vec<(Version, i32)> {
    let log = vnode.replica.group.log();
    let (mut reader, mut found) = (log.reader(log.first_version()), Vec::new());
    while let Some(record) = reader.next().unwrap() {
        if record.kind == wal::Kind::Data {
            for block in DataRecord::decode(&record.body).unwrap().blocks {
                let values = block.rows.columns[1].1.as_primitive::<Int32Type>().values();
                found.extend(values.iter().map(|v| (record.version, *v)));
            }
        }
    }
    found
}

/// Writes, drops tables and logs other records. Returns the table of each value that is still stored. The table `t4` has
/// the zone 4 % 2.
async fn random_history(vnode: &Arc<Vnode>, random: &mut ChaCha8Rng) -> BTreeMap<i32, i64> {
    let (mut tables, mut values) = (BTreeMap::<i32, i64>::new(), 0_i32..);
    for step in 2..60 {
        match random.random_range(0..10) {
            0 => {
                let table = random.random_range(0..6);
                vnode
                    .drop_tables(vec![DropTable { name: format!("t{table}"), if_exists: true }])
                    .await
                    .unwrap();
                tables.retain(|_, of| *of != table);
            }
            1 | 2 => own(vnode, "g", ME, step).await,
            _ => {
                // Writes that are queued together can share a record.
                let mut pending = Vec::new();
                for _ in 0..random.random_range(1..4) {
                    let mut request = WriteRequest::default();
                    let written: BTreeSet<i64> = (0..3).map(|_| random.random_range(0..6)).collect();
                    for table in written {
                        let name = format!("t{table}");
                        let count = random.random_range(1..8);
                        let new =
                            Vec::from_iter(values.by_ref().take(count).map(|v| (&*name, i64::from(v), v)));
                        tables.extend(new.iter().map(|(.., v)| (*v, table)));
                        let mut blocks = rows(&new, Some(table % 2)).blocks;
                        if random.random_bool(0.3) {
                            blocks[0].columns.pop();
                        }
                        request.blocks.extend(blocks);
                    }
                    pending.push(vnode.begin_write(request).await.unwrap());
                }
                for write in pending {
                    write.finish().await.unwrap();
                }
            }
        }
    }
    tables
}

#[tokio::test]
async fn any_range_of_any_topic_has_the_numbers_of_the_wal() {
    type Shows = fn(i64, i32) -> bool;
    let topics: [(&str, bool, Shows); 5] = [
        ("database plant", true, |_, _| true),
        ("stable meter", true, |_, _| true),
        ("stable meter where zone = 1", true, |table, _| table % 2 == 1),
        ("select ts, v, tbname from meter", false, |_, _| true),
        ("select ts, v from meter where v % 3 = 0 and zone = 0", false, |table, v| {
            v % 3 == 0 && table % 2 == 0
        }),
    ];
    for seed in 0..3 {
        let (dir, mut random) = (tempfile::tempdir().unwrap(), ChaCha8Rng::seed_from_u64(seed));
        let vnode = with_database_topic(dir.path(), &clock()).await;
        let tables = random_history(&vnode, &mut random).await;
        let logged = logged_rows(&vnode);
        let end = logged.len() as u64;
        for (version, (source, has_names, shows)) in (2..).zip(topics) {
            let definition = select_topic(&format!("create topic t as {source}"), version);
            vnode.apply_topic(TopicDdl::Reload(definition)).await.unwrap();
            let visible = |(number, (_, v)): (u64, &(Version, i32))| {
                let table = tables.get(v).filter(|table| shows(**table, *v))?;
                Some((number, if has_names { format!("t{table}") } else { String::new() }, *v))
            };
            let model: Vec<Numbered> = (0..).zip(&logged).filter_map(visible).collect();
            let (mut reader, mut next) = (vnode.row_reader(T), 0);
            for _ in 0..60 {
                let rows_max = [0, 1, 7, 100, usize::MAX][random.random_range(0..5)];
                let bytes_max = [1, 500, usize::MAX][random.random_range(0..3)];
                let batch = reader.read(RowRequest { from: next, rows_max, bytes_max }).await.unwrap();
                let case = format!("seed {seed}, {source}, from {next}");
                assert_eq!(batch.bounds, RowBounds { first: 0, next: end }, "{case}");
                assert!(batch.next > next || next == end, "{case}");
                let expected = model.iter().filter(|(number, ..)| (next..batch.next).contains(number));
                assert_eq!(rows_of(&batch), Vec::from_iter(expected.cloned()), "{case}");
                next = match random.random_range(0..4) {
                    0 => random.random_range(0..=end),
                    1 => random.random_range(next..=batch.next),
                    _ => batch.next,
                };
            }
        }
        for _ in 0..100 {
            let at = random.random_range(0..logged.len());
            let (number, version) = (at as u64, logged[at].0);
            let found = vnode.find_row(RowSearch::Number(number)).await.unwrap();
            assert_eq!((found.number, found.version), (number, version), "seed {seed}");
            let version = Version(version.0 - random.random_range(0..2));
            let found = vnode.find_row(RowSearch::Version(version)).await.unwrap();
            assert_eq!(found.number, logged.partition_point(|row| row.0 < version) as u64, "seed {seed}");
        }
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn small_records_are_joined_and_large_ones_are_cut() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = with_database_topic(dir.path(), &clock()).await;
    for v in 0..50 {
        write_values(&vnode, v..v + 1).await;
    }
    write_values(&vnode, 50..20_000).await;
    let mut reader = vnode.row_reader(T);
    let batch = reader.read(RowRequest { rows_max: 60, ..from(0) }).await.unwrap();
    assert_eq!((batch.blocks.len(), batch.rows(), batch.next), (1, 60, 60));
    let limited = reader.read(RowRequest { bytes_max: 10_000, ..from(60) }).await.unwrap();
    assert!((100..1_000).contains(&limited.rows()), "{}", limited.rows());
    assert_eq!(read_all(&mut reader, 4_001).await, Vec::from_iter((4_001_u64..).zip(4_001..20_000)));

    let encoded = batch.encode().unwrap();
    assert!((0..encoded.len()).all(|len| RowBatch::decode(encoded.slice(..len)).is_err()));
    let mut miscounted = batch;
    miscounted.blocks[0].numbers.pop();
    assert!(RowBatch::decode(miscounted.encode().unwrap()).is_err());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_time_finds_the_first_row_received_since() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = with_database_topic(dir.path(), &time).await;
    for v in [0, 3] {
        time.advance_ns(2 * NS_PER_S);
        write_values(&vnode, v..v + 3).await;
    }
    let at = |s: i64| START_NS + s * NS_PER_S;
    for (s, number, received_s) in [(0, 0, Some(2)), (2, 0, Some(2)), (3, 3, Some(4)), (5, 6, None)] {
        let found = vnode.find_row(RowSearch::Time(at(s))).await.unwrap();
        assert_eq!((found.number, found.received_ns), (number, received_s.map(at)), "{s} s");
    }
    let batch = vnode.row_reader(T).read(from(2)).await.unwrap();
    assert_eq!(batch.blocks[0].received_ns, [2, 4, 4, 4].map(at));
    let end = vnode.find_row(RowSearch::Next).await.unwrap();
    assert_eq!((end.number, end.version), (6, vnode.positions().end()));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn expired_and_future_numbers_are_refused_and_a_jump_is_crossed() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = with_database_topic(dir.path(), &time).await;
    write_values(&vnode, 0..5).await;
    kill_untracked(vnode, dir.path()).await;
    let vnode = open(dir.path(), &time).await;
    let mut reader = vnode.row_reader(T);
    let batch = reader.read(from(0)).await.unwrap();
    let jumped = batch.bounds.next;
    assert!(jumped >= 1 << 32);
    assert_eq!((batch.rows(), batch.next), (5, jumped));
    assert_eq!(reader.read(from(jumped + 1)).await.unwrap_err().code(), Code::OffsetOutOfRange);

    // The first rows expire while a reader is at their last one.
    reader.read(RowRequest { rows_max: 4, ..from(0) }).await.unwrap();
    let mut expiring = database(1);
    expiring.options.wal.retention_period_s = 10;
    vnode.alter(Arc::new(expiring));
    vnode.flush().await.unwrap();
    time.advance_ns(11 * NS_PER_S);
    vnode.tick().await.unwrap();
    write_values(&vnode, 5..7).await;
    assert_eq!(reader.read(from(4)).await.unwrap_err().code(), Code::OffsetOutOfRange);
    for (number, is_trimmed) in [(4, true), (5, false), (1_000, false)] {
        let found = vnode.find_row(RowSearch::Number(number)).await.unwrap();
        assert_eq!((found.number, found.is_trimmed), (jumped, is_trimmed), "{number}");
    }
    // A consumer that had read them all, or rows that the crash took, has missed nothing.
    for number in [5, 1_000, jumped] {
        assert_eq!(read_all(&mut reader, number).await, [(jumped, 5), (jumped + 1, 6)], "{number}");
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn only_rows_and_changes_of_the_topic_wake_a_reader() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = with_database_topic(dir.path(), &clock()).await;
    let mut reader = vnode.row_reader(T);
    assert!(read_all(&mut reader, 0).await.is_empty());
    let mut ready = reader.ready();
    own(&vnode, "g", ME, 2).await;
    assert!(futures::poll!(&mut ready).is_pending());
    write_values(&vnode, 0..2).await;
    ready.await;
    reader.read(RowRequest { rows_max: 1, ..from(0) }).await.unwrap();
    assert!(reader.ready().now_or_never().is_some(), "a row is left");
    assert_eq!(read_all(&mut reader, 1).await, [(1, 1)]);

    vnode.apply_topic(TopicDdl::Drop(T)).await.unwrap();
    reader.ready().await;
    assert_eq!(reader.read(from(2)).await.unwrap_err().code(), Code::TopicNotExist);
    vnode.close().await.unwrap();
    assert_eq!(reader.read(from(2)).await.unwrap_err().code(), Code::ShuttingDown);
}

#[tokio::test]
async fn a_topic_without_its_super_table_waits_for_reload() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let mut definition = select_topic("create topic t as select ts, v from meter", 1);
    vnode.apply_topic(TopicDdl::Create(definition.clone())).await.unwrap();
    write_values(&vnode, 0..2).await;
    vnode.apply_stable(StableDdl::Drop { uid: METER }, Origin::Client).await.unwrap();
    let again = StableInfo { uid: TableUid(8), ..meter() };
    vnode.apply_stable(StableDdl::Create(again), Origin::Client).await.unwrap();
    let mut request = rows(&[("a", 2, 7)], Some(1));
    request.blocks[0].stable = Some(TableUid(8));
    vnode.write(request).await.unwrap();
    vnode.seal().await.unwrap();

    let mut reader = vnode.row_reader(T);
    assert_eq!(reader.read(from(0)).await.unwrap().next, 0);
    assert!(reader.ready().now_or_never().is_none());
    definition.definition_version = 2;
    definition.definition = definition.definition.replace(r#""relation":7"#, r#""relation":8"#);
    vnode.apply_topic(TopicDdl::Reload(definition)).await.unwrap();
    reader.ready().await;
    assert_eq!(read_all(&mut reader, 0).await, [(2, 7)]);
    vnode.close().await.unwrap();
}
