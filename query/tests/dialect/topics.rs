//! Topics: what they refuse, what they deliver, and that they outlive changes of their table.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{Int32Type, Int64Type};
use arrow::record_batch::RecordBatch;
use model::{Code, DataType, Result, Value, Zone};
use query::ast::TopicSource;
use query::source::{RelationKind, ScanColumn};
use query::topic::{ChildFilter, CompiledTopic, Failures, TopicDefinition};

use crate::store::Store;
use crate::vnode::array;

fn store() -> Store {
    let mut store = Store::new(Zone::UTC);
    for sql in [
        "CREATE DATABASE er KEEP 36500",
        "USE er",
        "CREATE STABLE m (ts TIMESTAMP, c1 INT, c2 DOUBLE, c3 VARCHAR(10)) TAGS (g INT, loc NCHAR(8))",
        "CREATE TABLE d1 USING m TAGS (1,'a') d2 USING m TAGS (2,'b')",
        "CREATE TABLE n (ts TIMESTAMP, v INT, s VARCHAR(5))",
    ] {
        store.run(sql).unwrap();
    }
    store
}

fn create(store: &Store, sql: &str) -> Result<CompiledTopic> {
    let topic = store.topic(sql)?;
    let TopicSource::Query(query) = &topic.source else { panic!("no SELECT: {sql}") };
    CompiledTopic::create(query, &topic.sql, &store.relations(query)?, &store.session)
}

fn children(store: &Store, sql: &str) -> Result<ChildFilter> {
    let topic = store.topic(sql)?;
    let TopicSource::Stable { name, filter } = &topic.source else { panic!("no STABLE: {sql}") };
    let relation = store.relation(name)?;
    ChildFilter::create(filter.as_ref(), &topic.sql, &relation, &store.session)
}

#[test]
fn refuses_what_a_topic_may_not_contain() {
    let store = store();
    for (select, code) in [
        ("select avg(c1) from m", Code::InvalidTopicQuery),
        ("select first(ts) from m", Code::InvalidTopicQuery),
        ("select last_row(*) from m", Code::InvalidTopicQuery),
        ("select top(c1,1) from m", Code::InvalidTopicQuery),
        ("select distinct c1 from m", Code::InvalidTopicQuery),
        ("select c1 from m order by ts", Code::InvalidTopicQuery),
        ("select c1 from m limit 1", Code::InvalidTopicQuery),
        ("select _wstart, count(*) from m interval(1s)", Code::InvalidTopicQuery),
        ("select count(*) from d1 session(ts, 1s)", Code::InvalidTopicQuery),
        ("select count(*) from d1 state_window(c1)", Code::InvalidTopicQuery),
        ("select count(*) from d1 event_window start with c1 > 0 end with c1 < 0", Code::InvalidTopicQuery),
        ("select _wstart, avg(c1) from m interval(1s) fill(null)", Code::FillRange),
        ("select * from (select ts, c1 from m)", Code::InvalidTopicQuery),
        ("select server_version()", Code::InvalidTopicQuery),
        ("select nope from m", Code::InvalidColumn),
        ("select ts from m where count(c1) > 1", Code::NoAggregation),
        ("select _wstart from m", Code::WindowPseudoColumn),
    ] {
        let error = create(&store, &format!("create topic e1 as {select}")).expect_err(select);
        assert_eq!(error.code(), code, "{select}: {error}");
    }
    for select in [
        "select now() as n2, c1 from m",
        "select c1 from m where c1 > 'abc'",
        "select * from m where ts > now - 1d",
        "select abs(c1), tbname, g from m",
        "select 1 from n",
    ] {
        create(&store, &format!("create topic e1 as {select}")).unwrap_or_else(|e| panic!("{select}: {e}"));
    }
}

#[test]
fn expands_the_star_at_creation() {
    let store = store();
    let names = |sql: &str| -> Vec<String> {
        create(&store, sql).unwrap().columns().iter().map(|c| c.name.clone()).collect()
    };
    assert_eq!(names("create topic t as select * from m"), ["ts", "c1", "c2", "c3", "g", "loc"]);
    assert_eq!(names("create topic t as select * from d1"), ["ts", "c1", "c2", "c3"]);
    let topic = create(&store, "create topic t as select c3, loc from m").unwrap();
    assert_eq!(topic.columns()[1].data_type, DataType::NChar(8));
}

/// A batch with the columns that the topic wants, from (name of the column by id, values).
fn batch(topic: &CompiledTopic, values: &dyn Fn(ScanColumn) -> Vec<Value>) -> RecordBatch {
    let schema = topic.input_schema();
    let columns: Vec<ArrayRef> = topic
        .required()
        .iter()
        .zip(schema.fields())
        .map(|(column, field)| array(&values(*column), field.data_type()))
        .collect();
    RecordBatch::try_new(schema, columns).unwrap()
}

#[test]
fn filters_and_projects_and_outlives_renames() {
    let store = store();
    let topic =
        create(&store, "create topic t as select ts, c1 * 2 as twice, tbname from m where c1 > 1 and g = 1")
            .unwrap();
    // Through the log and back: the definition is all that is needed.
    let text = serde_json::to_string(topic.definition()).unwrap();
    let definition: TopicDefinition = serde_json::from_str(&text).unwrap();
    let topic = CompiledTopic::compile(definition).unwrap();

    let RelationKind::Stable(stable) = store.relation(&query::ast::ObjectName::new(None, "m")).unwrap().kind
    else {
        panic!("m is a super table")
    };
    let c1 = stable.schema.column("c1").unwrap().1.id;
    let values = |column: ScanColumn| match column {
        ScanColumn::Column(id) if id == c1 => vec![Value::Int(1), Value::Int(2), Value::Null, Value::Int(4)],
        ScanColumn::Column(_) => (1..=4).map(Value::Timestamp).collect(),
        ScanColumn::Tag(_) => vec![Value::Int(1), Value::Int(1), Value::Int(1), Value::Int(2)],
        ScanColumn::Tbname => vec![Value::Text("d1".into()); 4],
    };
    let rows = topic.evaluate(&batch(&topic, &values), &mut Failures::default()).unwrap();
    assert_eq!(rows.num_rows(), 1);
    assert_eq!(
        arrow::compute::cast(rows.column(0), &arrow_schema::DataType::Int64)
            .unwrap()
            .as_primitive::<Int64Type>()
            .value(0),
        2
    );
    assert_eq!(rows.column(1).as_primitive::<arrow::datatypes::Float64Type>().value(0), 4.0);
    assert_eq!(rows.column(2).as_string::<i32>().value(0), "d1");

    // A dropped column is a column of NULLs: nothing passes a comparison with it.
    let none = |column: ScanColumn| match column {
        ScanColumn::Column(id) if id == c1 => vec![Value::Null; 2],
        ScanColumn::Column(_) => vec![Value::Timestamp(1); 2],
        ScanColumn::Tag(_) => vec![Value::Int(1); 2],
        ScanColumn::Tbname => vec![Value::Text("d1".into()); 2],
    };
    assert_eq!(topic.evaluate(&batch(&topic, &none), &mut Failures::default()).unwrap().num_rows(), 0);
}

#[test]
fn positions_name_the_rows_that_pass() {
    let store = store();
    let values = |_| vec![Value::Int(1), Value::Int(2), Value::Null, Value::Int(4)];
    for (filter, expected) in [
        ("", &[0, 1, 2, 3][..]),
        ("where c1 > 1", &[1, 3]),
        ("where c1 < 2", &[0]),
        ("where c1 > 9", &[]),
        ("where c1 is null or c1 > 0", &[0, 1, 2, 3]),
    ] {
        let topic = create(&store, &format!("create topic t as select c1 from m {filter}")).unwrap();
        let input = batch(&topic, &values);
        let (rows, positions) = topic.evaluate_with_positions(&input, &mut Failures::default()).unwrap();
        assert_eq!(positions, expected, "{filter}");
        assert_eq!(rows.num_rows(), expected.len(), "{filter}");
        assert_eq!(rows, topic.evaluate(&input, &mut Failures::default()).unwrap(), "{filter}");
    }
}

/// Tries every placement of values that do not fit among six rows.
#[test]
fn a_failing_row_is_counted_and_leaves_its_neighbours() {
    let store = store();
    let column = create(&store, "create topic t as select cast(c1 as decimal(2,1)) d from m").unwrap();
    let filter =
        create(&store, "create topic t as select c1 from m where cast(c1 as decimal(2,1)) > 0").unwrap();
    for placement in 0..64_u32 {
        let is_bad = |row: usize| placement & (1 << row) != 0;
        let values = |_| Vec::from_iter((0..6).map(|row| Value::Int(if is_bad(row) { 10 } else { 1 })));
        let (good, bad) = (Vec::from_iter((0..6).filter(|row| !is_bad(*row))), placement.count_ones());
        let mut failures = Failures::default();
        let rows = column.evaluate(&batch(&column, &values), &mut failures).unwrap();
        assert_eq!(rows.num_rows(), 6);
        assert_eq!(Vec::from_iter((0..6).filter(|row| rows.column(0).is_valid(*row))), good);
        assert_eq!(failures.example.starts_with("column d failed on c1=10: "), bad > 0, "{failures:?}");
        let (_, passed) = filter.evaluate_with_positions(&batch(&filter, &values), &mut failures).unwrap();
        assert_eq!(passed, good);
        assert_eq!((failures.in_columns, failures.in_filter), (u64::from(bad), u64::from(bad)));
    }
}

#[test]
fn a_child_on_which_the_condition_fails_is_counted() {
    let filter = children(&store(), "create topic t as stable m where cast(g as decimal(2,1)) > 0").unwrap();
    let tags = array(&[1, 10, 2].map(Value::Int), filter.schema().field(0).data_type());
    let (tags, mut failures) =
        (RecordBatch::try_new(filter.schema(), vec![tags]).unwrap(), Failures::default());
    assert_eq!(filter.matches(&tags, &mut failures).unwrap(), vec![true, false, true].into());
    assert_eq!(failures.in_filter, 1);
}

#[test]
fn filters_take_nan_for_the_greatest_value() {
    let store = store();
    let values = [-f64::NAN, f64::NAN, f64::INFINITY, -0.0, -1.0].map(Value::Double);
    for (condition, count) in [("c2 > 1", 3), ("c2 < 0", 1), ("c2 IN (0, 5, 6, 7)", 1), ("c2 >= -c2", 4)] {
        let topic = create(&store, &format!("create topic t as select c2 from m where {condition}")).unwrap();
        let rows = topic.evaluate(&batch(&topic, &|_| values.to_vec()), &mut Failures::default()).unwrap();
        assert_eq!(rows.num_rows(), count, "{condition}");
    }
}

#[test]
fn names_with_dots_work_in_backticks() {
    let mut store = store();
    store.run("CREATE STABLE disk (ts TIMESTAMP, `io.read` INT) TAGS (`host.name` VARCHAR(4))").unwrap();
    store.run("INSERT INTO disk_a USING disk TAGS ('a') VALUES (1, 5)").unwrap();
    let sql = "SELECT `host.name`, MAX(d.`io.read`) FROM (SELECT * FROM disk) d WHERE `io.read` > 1 GROUP BY `host.name`";
    crate::acceptance::answer(&store, sql, serde_json::json!([["a", 5]]));
    let topic = create(&store, "create topic t as select `io.read` from disk where `io.read` > 1").unwrap();
    let rows = topic
        .evaluate(&batch(&topic, &|_| vec![Value::Int(1), Value::Int(5)]), &mut Failures::default())
        .unwrap();
    assert_eq!(rows.num_rows(), 1);
}

#[test]
fn passes_whole_batches_untouched() {
    let store = store();
    let topic = create(&store, "create topic t as select c1 from m where c1 > 0").unwrap();
    let input = batch(&topic, &|_| (1..=3).map(Value::Int).collect());
    let output = topic.evaluate(&input, &mut Failures::default()).unwrap();
    assert_eq!(output.column(0).as_primitive::<Int32Type>().values(), &[1, 2, 3]);
    let shared =
        input.column(0).to_data().buffers()[0].as_ptr() == output.column(0).to_data().buffers()[0].as_ptr();
    assert!(shared, "a projection of columns copies nothing");
}

#[test]
fn conditions_on_children() {
    let store = store();
    for (condition, code, text) in [
        ("c1 > 0", Code::Syntax, "Columns are forbidden in where clause"),
        ("ts > 0", Code::Syntax, "Columns are forbidden in where clause"),
        ("nope > 0", Code::Syntax, "Invalid column name"),
        ("count(g) > 0", Code::NoAggregation, "There mustn't be aggregation"),
    ] {
        let error =
            children(&store, &format!("create topic e1 as stable m where {condition}")).expect_err(condition);
        assert_eq!((error.code(), error.message()), (code, text), "{condition}");
    }
    let error = children(&store, "create topic e1 as stable d1").expect_err("a child");
    assert_eq!(error.code(), Code::StableNotExist);

    for (condition, expected) in [
        ("where g > 1", [false, true]),
        ("where tbname = 'd1'", [true, false]),
        ("where 2 > 1", [true, true]),
        ("where false", [false, false]),
        ("where g", [true, true]),
        ("where not (loc = 'a')", [false, true]),
        ("", [true, true]),
    ] {
        let filter = children(&store, &format!("create topic e1 as stable m {condition}")).unwrap();
        let filter = ChildFilter::compile(filter.definition().clone()).unwrap();
        let relation = store.relation(&query::ast::ObjectName::new(None, "m")).unwrap();
        let RelationKind::Stable(stable) = &relation.kind else { panic!("m is a super table") };
        let request = query::source::TableListRequest { stable: stable.uid, filter: None };
        let mut tables = Vec::new();
        for vnode in &relation.vnodes {
            tables.extend(vnode.tables(request.clone()).unwrap().flat_map(Result::unwrap));
        }
        tables.sort_by_key(|t| t.uid);
        let ids: Vec<_> = stable.schema.tags.iter().map(|t| t.id).collect();
        let batch = query::operator::table_batch(&tables, &ids, filter.required(), &filter.schema()).unwrap();
        let found: Vec<bool> =
            filter.matches(&batch, &mut Failures::default()).unwrap().iter().map(|v| v.unwrap()).collect();
        assert_eq!(found, expected, "{condition}");
        let _ = Arc::clone(&filter.schema());
    }
}
