//! Changes of a column's type: readers and writers from before the change, and the check of the stored values.

use std::assert_matches;

use arrow_array::{Float64Array, Int64Array};
use model::{Code, DOUBLE_INTEGER_MAX, TypeCheck};

use super::cluster::Cluster;
use super::reading::{select_topic, texts};
use super::*;
use crate::record::SchemaChange;

const V: ColumnId = ColumnId(2);

/// Gives `v` of the super table another type.
async fn modify(vnode: &Vnode, data_type: DataType) {
    let mut stable = StableInfo::clone(&vnode.stables()[0]);
    let schema = Arc::make_mut(&mut stable.schema);
    schema.columns[1] = schema.columns[1].modified(data_type).unwrap();
    schema.version.0 += 1;
    let change = SchemaChange::ModifyColumn { name: "v".into(), data_type };
    vnode.apply_stable(StableDdl::Alter { stable, change }, Origin::Client).await.unwrap();
}

/// One row of the table `a`, whose `v` is `value`.
fn row_with(tick: i64, value: impl Array + 'static) -> WriteRequest {
    let mut request = rows(&[("a", tick, 0)], Some(1));
    request.blocks[0].columns[1].1 = Arc::new(value);
    request
}

fn long(tick: i64, value: i64) -> WriteRequest {
    row_with(tick, Int64Array::from(vec![value]))
}

fn double(tick: i64, value: f64) -> WriteRequest {
    row_with(tick, Float64Array::from(vec![value]))
}

/// The values of `v` as text, for a query that expects `data_type`.
async fn values(vnode: &Vnode, data_type: Arrow) -> Result<Vec<String>> {
    let schema = Arc::new(Schema::new(vec![Field::new("v", data_type, true)]));
    let request = ScanRequest { columns: vec![ScanColumn::Column(V)], schema, ..request_all() };
    let batches: Vec<RecordBatch> =
        vnode.scan(request)?.try_collect().await.map_err(query::from_datafusion)?;
    Ok(batches.iter().flat_map(|batch| as_texts(batch.column(0))).collect())
}

fn as_texts(values: &ArrayRef) -> Vec<String> {
    let texts = arrow::compute::cast(values, &Arrow::Utf8).unwrap();
    texts.as_string::<i32>().iter().map(|text| text.unwrap_or("NULL").to_owned()).collect()
}

fn to_double() -> TypeCheck {
    TypeCheck { owner: METER, columns: [(V, DataType::Double)].into() }
}

async fn guard(vnode: &Vnode, checks: Vec<TypeCheck>) -> Result<()> {
    vnode.carry_out(Order::GuardTypes(checks), None).await.map(drop)
}

fn code<T>(result: Result<T>) -> Option<Code> {
    result.err().map(|error| error.code())
}

#[tokio::test]
async fn queries_and_writes_with_the_old_type_are_exact_or_fail() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    let running = vnode.scan(request_all()).unwrap();
    modify(&vnode, DataType::Double).await;
    vnode.write(rows(&[("a", 2, 2)], Some(1))).await.unwrap();
    assert_eq!(code(vnode.write(long(3, DOUBLE_INTEGER_MAX + 1)).await), Some(Code::TypeChanged));
    for _ in 0..2 {
        assert_eq!(values(&vnode, Arrow::Int32).await.unwrap(), ["1", "2"]);
        assert_eq!(values(&vnode, Arrow::Float64).await.unwrap(), ["1.0", "2.0"]);
        vnode.flush().await.unwrap();
    }
    vnode.write(double(3, 2.5)).await.unwrap();
    for _ in 0..2 {
        assert_eq!(code(values(&vnode, Arrow::Int32).await), Some(Code::TypeChanged));
        vnode.flush().await.unwrap();
    }
    assert_eq!(named_rows(&running.try_collect::<Vec<_>>().await.unwrap()), [row("a", 1, 1)]);

    modify(&vnode, DataType::Varchar(3)).await;
    assert_eq!(code(vnode.write(rows(&[("a", 4, 1_000)], None)).await), Some(Code::ValueTooLong));
    vnode.write(double(4, 4.0)).await.unwrap();
    assert_eq!(values(&vnode, Arrow::Utf8).await.unwrap(), ["1", "2", "2.5", "4"]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn replicas_agree_whichever_types_their_files_have() {
    let cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    let (_, follower) = cluster.other_than(leader_node);
    leader.write(rows(&[("a", 1, 7), ("b", 1, -7)], Some(1))).await.unwrap();
    leader.flush().await.unwrap();
    modify(&leader, DataType::Double).await;
    leader.write(double(2, 0.1)).await.unwrap();
    cluster.converge().await;
    follower.flush().await.unwrap();
    modify(&leader, DataType::NChar(24)).await;
    let version = leader.begin_check().await.unwrap();
    let expected = leader.digest(version).await.unwrap();
    for (_, vnode) in cluster.vnodes.iter().filter(|(node, _)| **node != leader_node) {
        assert_eq!(vnode.digest(version).await.unwrap(), expected);
    }
    assert_eq!(values(&leader, Arrow::Utf8).await.unwrap(), ["7", "0.1", "-7"]);
    cluster.stop().await;
}

#[tokio::test]
async fn only_rows_that_can_be_read_forbid_a_change() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    modify(&vnode, DataType::BigInt).await;
    vnode.write(long(1, -DOUBLE_INTEGER_MAX)).await.unwrap();
    vnode.write(long(2, -DOUBLE_INTEGER_MAX - 1)).await.unwrap();
    let text = |length| TypeCheck { owner: METER, columns: [(V, DataType::Varchar(length))].into() };
    for _ in 0..2 {
        assert_eq!(vnode.misfits(&to_double()).await.unwrap(), [V]);
        assert_eq!(vnode.misfits(&text(16)).await.unwrap(), [V]);
        assert_eq!(vnode.misfits(&text(17)).await.unwrap(), []);
        assert_eq!(code(guard(&vnode, vec![to_double()]).await), Some(Code::LossyTypeChange));
        vnode.flush().await.unwrap();
    }
    assert!(!vnode.has_type_guards());
    vnode.write(long(2, 2)).await.unwrap();
    guard(&vnode, vec![to_double()]).await.unwrap();
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_guard_lasts_through_restarts_until_the_change_or_its_undo() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let mut vnode = open(dir.path(), &time).await;
    with_meter(&vnode).await;
    modify(&vnode, DataType::BigInt).await;
    guard(&vnode, vec![to_double()]).await.unwrap();
    // First from the WAL, then from the checkpoint.
    for _ in 0..2 {
        crash(vnode).await;
        vnode = open(dir.path(), &time).await;
        assert_eq!(code(vnode.write(long(1, i64::MAX)).await), Some(Code::TypeChanged));
        vnode.write(long(1, DOUBLE_INTEGER_MAX)).await.unwrap();
        vnode.flush().await.unwrap();
    }
    guard(&vnode, Vec::new()).await.unwrap();
    vnode.flush().await.unwrap();
    crash(vnode).await;
    let vnode = open(dir.path(), &time).await;
    assert!(!vnode.has_type_guards());

    guard(&vnode, vec![to_double()]).await.unwrap();
    modify(&vnode, DataType::Double).await;
    guard(&vnode, vec![to_double()]).await.unwrap();
    assert!(!vnode.has_type_guards(), "the change is applied, so a resent guard does nothing");
    vnode.close().await.unwrap();
}

/// Each round begins the write after one more step of the statement.
#[tokio::test]
async fn a_large_integer_that_races_with_the_change_is_never_rounded() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    let columns = vec![("ts".to_owned(), DataType::Timestamp), ("v".to_owned(), DataType::BigInt)];
    for steps in 0..8 {
        let name = format!("n{steps}");
        let kind = CreateTableKind::Normal(TableSchema::new(columns.clone(), vec![]));
        let table =
            CreateTable { name: name.clone(), kind, if_not_exists: false, ttl_days: 0, comment: None };
        vnode.create_tables(vec![table]).await.unwrap();
        let write = |tick, value| {
            let mut request = long(tick, value);
            let block = &mut request.blocks[0];
            block.columns.truncate(2);
            (block.stable, block.runs[0].table) = (None, Arc::new(TableName::new(&*name, None)));
            vnode.write(request)
        };
        write(1, 1).await.unwrap();
        vnode.flush().await.unwrap();
        let change = TableChange::ModifyColumn { name: "v".into(), data_type: DataType::Double };
        let late_write = async {
            for _ in 0..steps {
                tokio::task::yield_now().await;
            }
            write(2, i64::MAX).await
        };
        let (changed, written) = tokio::join!(vnode.alter_table(&name, change), late_write);
        let codes = (code(changed), code(written));
        assert_matches!(codes, (Some(Code::LossyTypeChange), None) | (None, Some(Code::TypeChanged)));
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_query_topic_delivers_old_and_new_records_in_the_new_type() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let topic = select_topic("create topic t as select v from meter where v > 1", 1);
    vnode.apply_topic(TopicDdl::Create(topic)).await.unwrap();
    own(&vnode, "g", ME, 1).await;
    let mut reader = subscribe(&vnode, OffsetReset::Earliest).await;
    vnode.write(rows(&[("a", 1, 1), ("a", 2, 2)], Some(1))).await.unwrap();
    assert_eq!(texts(&mut reader), [["2"]]);
    vnode.write(rows(&[("a", 3, 3)], None)).await.unwrap();
    modify(&vnode, DataType::Double).await;
    vnode.write(double(4, 1.5)).await.unwrap();
    assert_eq!(texts(&mut reader), [["3.0"], ["1.5"]]);
    assert_eq!(vnode.retyped_columns_of(T), Some(vec![("v".to_owned(), DataType::Double)]));
    drop(reader);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_resumed_snapshot_keeps_its_types_and_the_wal_brings_the_new_values() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    let mut snapshot = request(OffsetReset::Earliest);
    snapshot.options.snapshot = true;
    drop(vnode.subscribe(snapshot.clone()).await.unwrap());
    modify(&vnode, DataType::Double).await;
    vnode.write(double(2, 2.5)).await.unwrap();
    vnode.flush().await.unwrap();

    let (mut reader, mut seen) = (vnode.subscribe(snapshot).await.unwrap(), Vec::new());
    loop {
        match reader.next_read(i64::MAX).await.unwrap() {
            Read::Batch(batch) => {
                seen.extend(batch.blocks.iter().flat_map(|block| as_texts(&block.columns().unwrap()[1])));
            }
            Read::Timeout(_) => {}
            _ => break,
        }
    }
    assert_eq!(seen, ["1", "NULL", "2.5"]);
    drop(reader);
    vnode.close().await.unwrap();
}

fn text(tick: i64, value: &str) -> WriteRequest {
    row_with(tick, StringArray::from(vec![value]))
}

#[tokio::test]
async fn text_becomes_a_number_once_all_its_visible_values_convert() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let mut vnode = open(dir.path(), &time).await;
    with_meter(&vnode).await;
    modify(&vnode, DataType::Varchar(24)).await;
    for (tick, value) in (1..).zip(["21.0", "unavailable", "21 C", "100.50"]) {
        vnode.write(text(tick, value)).await.unwrap();
    }
    for _ in 0..2 {
        let error = vnode.misfits(&to_double()).await.unwrap_err();
        assert!(error.message().ends_with("such as '21 C'"), "{error}");
        assert_eq!(code(guard(&vnode, vec![to_double()]).await), Some(Code::LossyTypeChange));
        vnode.flush().await.unwrap();
    }
    // The file keeps the overwritten text.
    vnode.write(text(3, "9.5")).await.unwrap();
    guard(&vnode, vec![to_double()]).await.unwrap();
    assert_eq!(code(vnode.write(text(5, "off")).await), Some(Code::TypeChanged));
    modify(&vnode, DataType::Double).await;
    assert!(!vnode.has_type_guards());
    assert_eq!(code(vnode.write(text(5, "off")).await), Some(Code::TypeChanged));
    vnode.write(text(5, "7")).await.unwrap();
    for _ in 0..2 {
        assert_eq!(values(&vnode, Arrow::Float64).await.unwrap(), ["21.0", "NULL", "9.5", "100.5", "7.0"]);
        crash(vnode).await;
        vnode = open(dir.path(), &time).await;
        assert!(vnode.stables()[0].schema.columns[1].was_text);
        vnode.flush().await.unwrap();
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn replicas_agree_whether_or_not_they_have_rewritten_the_text() {
    let cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    let (_, follower) = cluster.other_than(leader_node);
    modify(&leader, DataType::Varchar(24)).await;
    leader.write(text(1, "021.50")).await.unwrap();
    leader.write(text(2, "unknown")).await.unwrap();
    leader.flush().await.unwrap();
    modify(&leader, DataType::Float).await;
    cluster.converge().await;
    follower.flush().await.unwrap();
    modify(&leader, DataType::Double).await;
    let version = leader.begin_check().await.unwrap();
    let expected = leader.digest(version).await.unwrap();
    for (_, vnode) in cluster.vnodes.iter().filter(|(node, _)| **node != leader_node) {
        assert_eq!(vnode.digest(version).await.unwrap(), expected);
    }
    assert_eq!(values(&leader, Arrow::Float64).await.unwrap(), ["21.5", "NULL"]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_query_topic_follows_a_number_through_text_to_another_number() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let topic = select_topic("create topic t as select v from meter where v > 1", 1);
    vnode.apply_topic(TopicDdl::Create(topic)).await.unwrap();
    own(&vnode, "g", ME, 1).await;
    let mut reader = subscribe(&vnode, OffsetReset::Earliest).await;
    vnode.write(rows(&[("a", 1, 2)], Some(1))).await.unwrap();
    modify(&vnode, DataType::Varchar(24)).await;
    vnode.write(text(2, "unknown")).await.unwrap();
    vnode.write(text(3, "2.50")).await.unwrap();
    modify(&vnode, DataType::Float).await;
    assert_eq!(texts(&mut reader).concat(), ["2.0", "2.5"]);
    drop(reader);
    vnode.close().await.unwrap();
}
