//! Changes of many columns and super tables at once.

use model::{CacheModel, DefinedStable, NeededColumn, SchemaVersion};
use wal_sim::Op;

use super::*;
use crate::record::SchemaChange;

fn needs(numbers: std::ops::Range<usize>) -> Vec<NeededColumn> {
    numbers.map(|n| NeededColumn::new(format!("f{n}"), DataType::Double)).collect()
}

fn extended(stable: &StableInfo, columns: &[NeededColumn], tags: &[NeededColumn]) -> DefinedStable {
    let edits = stable.schema.edits_for(columns, tags).unwrap();
    let stable = StableInfo { schema: Arc::new(stable.schema.edited(&edits)), ..stable.clone() };
    DefinedStable { stable: Arc::new(stable), edits }
}

fn other(n: u64) -> DefinedStable {
    DefinedStable::created(&Arc::new(StableInfo { uid: TableUid(100 + n), name: format!("m{n}"), ..meter() }))
}

async fn define(vnode: &Vnode, stables: &[DefinedStable]) -> Option<model::Version> {
    vnode.apply_stable(StableDdl::Define(stables.to_vec()), Origin::Client).await.unwrap()
}

/// Each message's type of event and the name that it is about.
async fn events(vnode: &Arc<Vnode>) -> Vec<String> {
    let mut reader = subscribe(vnode, OffsetReset::Earliest).await;
    let (mut events, mut position) = (Vec::new(), model::Version(0));
    while let Read::Batch(batch) = reader.read(i64::MAX).unwrap() {
        assert!(batch.next > position);
        position = batch.next;
        let event: serde_json::Value = serde_json::from_str(&batch.json).unwrap();
        let (kind, name) = match event.get("alterType") {
            Some(kind) => (kind, &event["colName"]),
            None => (&event["type"], &event["tableName"]),
        };
        events.push(format!("{kind} {name}").replace('"', ""));
    }
    events
}

fn wal_bytes(vnode: &Vnode) -> usize {
    let mut reader = vnode.replica.group.log().reader(model::Version(1));
    let mut bytes = 0;
    while let Some(record) = reader.next().unwrap() {
        let key = |version| wal::SchemaKey { owner: METER.0, version };
        bytes += record.body.len();
        if record.kind == wal::Kind::Data {
            let header = crate::record::DataHeader::decode(&record.body).unwrap();
            bytes += record.schema(key(header.blocks[0].schema_version.0)).unwrap().map_or(0, |it| it.len());
        }
    }
    bytes
}

#[tokio::test]
async fn every_change_is_one_event_also_if_an_order_was_cut_off_and_sent_again() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::With).await;
    let mut columns = needs(0..2);
    define(&vnode, &[other(1), extended(&meter(), &columns[..1], &[])]).await;
    columns.push(NeededColumn::new("note", DataType::Varchar(16)));
    let tags = [NeededColumn::new("name", DataType::NChar(16)), NeededColumn::new("t", DataType::Int)];
    let order = [other(1), extended(&meter(), &columns, &tags), other(2)];
    assert!(define(&vnode, &order).await.is_some());
    assert_eq!(define(&vnode, &order).await, None);
    assert_eq!(vnode.stable(METER).unwrap(), order[1].stable);
    let expected = ["create meter", "create m1", "5 f0", "5 f1", "7 note", "8 name", "1 t", "create m2"];
    assert_eq!(events(&vnode).await, expected);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_vnode_that_has_lost_versions_gets_the_whole_definition() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::With).await;
    let lost = extended(&meter(), &needs(0..1), &[]);
    let next = extended(&lost.stable, &needs(1..3), &[]);
    define(&vnode, std::slice::from_ref(&next)).await;
    assert_eq!(vnode.stable(METER).unwrap(), next.stable);
    let catalog = vec![extended(&next.stable, &needs(3..5), &[]).stable, other(1).stable];
    for _ in 0..2 {
        vnode.restore_stables(catalog.clone()).await.unwrap();
    }
    assert_eq!(vnode.stables(), catalog);
    assert_eq!(events(&vnode).await, ["create meter", "5 f1", "5 f2", "5 f3", "5 f4", "create m1"]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn many_changes_share_their_fsyncs() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk) = on_a_small_disk(dir.path()).await;
    let mut order = Vec::from_iter((0..100).map(other));
    order.push(extended(&meter(), &needs(0..1_000), &[]));
    let before = disk.counts().of(Op::Sync);
    define(&vnode, &order).await;
    let syncs = disk.counts().of(Op::Sync) - before;
    assert!((1..=3).contains(&syncs), "{syncs}");
    assert_eq!(vnode.positions().durable, Some(vnode.positions().applied));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_table_that_grows_by_one_column_for_each_write_takes_linear_space() {
    const COLUMNS: usize = 400;
    let dir = tempfile::tempdir().unwrap();
    let (vnode, _disk) = on_a_small_disk(dir.path()).await;
    let (mut stable, mut marks) = (Arc::new(meter()), Vec::new());
    for n in 0..COLUMNS {
        let next = extended(&stable, &needs(n..n + 1), &[]);
        stable = Arc::clone(&next.stable);
        // ALTER STABLE takes the same path.
        let change = SchemaChange::AddColumn { column: next.edits[0].column.clone(), storage_given: false };
        let alter = StableDdl::Alter { stable: StableInfo::clone(&stable), change };
        vnode
            .apply_stable(if n % 2 == 0 { alter } else { StableDdl::Define(vec![next]) }, Origin::Client)
            .await
            .unwrap();
        vnode.write(rows(&[("a", i64::try_from(n).unwrap(), 1)], Some(1))).await.unwrap();
        if n % 100 == 99 {
            marks.push(wal_bytes(&vnode));
        }
    }
    assert!(marks[3] - marks[2] <= (marks[2] - marks[1]) * 11 / 10, "{marks:?}");
    let held: usize = {
        let schemas = &vnode.replica.state.read().stables.schemas;
        schemas.keys().map(|(owner, version)| schemas.stored(owner, version).unwrap().columns.len()).sum()
    };
    assert_eq!(held, COLUMNS + 3);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn older_versions_and_their_rows_survive_checkpoints_and_replay() {
    let dir = tempfile::tempdir().unwrap();
    let mut cached = database(1);
    cached.options.cache_model = CacheModel::Both;
    let vnode = try_open(dir.path(), &clock(), cached.clone()).await.unwrap();
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    let wider = |length| [NeededColumn::new("note", DataType::Varchar(length)), needs(0..1).remove(0)];
    let second = extended(&meter(), &wider(16), &[NeededColumn::new("t", DataType::Int)]);
    let third = extended(&second.stable, &wider(32), &[NeededColumn::new("name", DataType::NChar(9))]);
    vnode.flush().await.unwrap();
    define(&vnode, std::slice::from_ref(&second)).await;
    vnode.flush().await.unwrap();
    define(&vnode, std::slice::from_ref(&third)).await;
    crash(vnode).await;
    let vnode = try_open(dir.path(), &clock(), cached).await.unwrap();
    for expected in [&meter().schema, &second.stable.schema, &third.stable.schema] {
        assert_eq!(vnode.replica.state.read().schema(METER, expected.version).as_ref(), Some(expected));
    }
    assert_eq!(scan(&vnode).await, [("a".to_owned(), 1, Some(1))]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_normal_table_takes_many_changes_once() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::With).await;
    let schema =
        TableSchema::new(vec![("ts".into(), DataType::Timestamp), ("s".into(), DataType::NChar(1))], vec![]);
    let kind = CreateTableKind::Normal(schema);
    let table = CreateTable { name: "n".into(), if_not_exists: false, kind, ttl_days: 0, comment: None };
    vnode.create_tables(vec![table]).await.unwrap();
    let too_many = vnode.alter_table("n", TableChange::Extend(needs(0..5_000))).await;
    assert_eq!(too_many.unwrap_err().code(), model::Code::TooManyColumns);
    let mut columns = needs(0..2);
    columns.push(NeededColumn::new("s", DataType::NChar(2)));
    let ddl = || TableDdl::Alter { name: "n".into(), change: TableChange::Extend(columns.clone()) };
    let first = vnode.define_once(attempt(1, 0), ddl(), Origin::Client).await.unwrap();
    assert_eq!(vnode.positions().durable, first);
    assert_eq!(vnode.define(ddl(), Origin::Client).await.unwrap(), None);
    vnode.alter_table("n", TableChange::DropColumn { name: "f0".into() }).await.unwrap();
    assert_eq!(vnode.define_once(attempt(1, 1), ddl(), Origin::Client).await.unwrap(), first);
    assert_eq!(events(&vnode).await, ["create n", "5 f0", "5 f1", "7 s", "6 f0"]);
    let schema = {
        let state = vnode.replica.state.read();
        Arc::clone(state.current_schema(state.tables.find("n").unwrap().uid).unwrap())
    };
    let columns = Vec::from_iter(schema.columns.iter().map(model::ColumnDef::named));
    assert_eq!(columns, [("ts", DataType::Timestamp), ("s", DataType::NChar(2)), ("f1", DataType::Double)]);
    assert_eq!(schema.version, SchemaVersion(5));
    vnode.close().await.unwrap();
}
