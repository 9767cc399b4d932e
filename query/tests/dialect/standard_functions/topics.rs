//! Topics that are written in standard SQL.

use std::sync::Arc;

use arrow::array::{ArrayRef, DictionaryArray, Int32Array, StringArray, TimestampMillisecondArray};
use arrow::compute::cast;
use arrow::datatypes::Int32Type;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use model::{Code, DataType, Result, SqlDialect};
use query::ast::{Statement, TopicSource};
use query::source::ScanColumn;
use query::topic::{ChildFilter, CompiledTopic, Failures, TopicDefinition};

use super::{lines, store};
use crate::store::{Layout, Store};

/// Compiles the topic from its stored definition, as a vnode does.
fn create(store: &Store, sql: &str) -> Result<CompiledTopic> {
    let query = match store.parse(sql)? {
        Statement::CreateTopic(topic) => match topic.source {
            TopicSource::Query(query) => query,
            _ => panic!("no query: {sql}"),
        },
        Statement::ReloadTopic(topic) => topic.query,
        _ => panic!("no topic: {sql}"),
    };
    let topic = CompiledTopic::create(&query, sql, &store.relations(&query)?, &store.session)?;
    CompiledTopic::compile(stored(topic.definition()))
}

fn stored(definition: &TopicDefinition) -> TopicDefinition {
    serde_json::from_str(&serde_json::to_string(definition).unwrap()).unwrap()
}

/// What the topic delivers of five rows.
fn deliver(topic: &CompiledTopic) -> String {
    deliver_counting(topic, &mut Failures::default())
}

fn deliver_counting(topic: &CompiledTopic, failures: &mut Failures) -> String {
    let values = |column: &ScanColumn| -> ArrayRef {
        let (ScanColumn::Column(id) | ScanColumn::Tag(id)) = column else {
            return Arc::new(DictionaryArray::<Int32Type>::from_iter(["1", "1", "x", "2", "2"]));
        };
        match topic.definition().columns.iter().find(|known| known.id == *id).unwrap().name.as_str() {
            "ts" => {
                Arc::new(TimestampMillisecondArray::from_iter_values((0..5).map(|hour| hour * 3_600_000)))
            }
            "s" => Arc::new(StringArray::from(vec!["1", "x", "3", "4", ""])),
            _ => Arc::new(Int32Array::from(vec![Some(1), Some(2), Some(0), None, Some(5)])),
        }
    };
    let schema = topic.input_schema();
    let columns = topic.required().iter().zip(schema.fields());
    let columns = columns.map(|(column, field)| cast(&values(column), field.data_type()).unwrap()).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(5));
    let batch = RecordBatch::try_new_with_options(schema, columns, &options).unwrap();
    lines(&topic.evaluate(&batch, failures).unwrap()).join(";")
}

#[track_caller]
fn assert_delivers(cases: &[(&str, &str)]) {
    let mut store = store("Asia/Kolkata", Layout::Local);
    store.session.user = "ada@host".to_owned();
    for (select, expected) in cases {
        let topic = create(&store, &format!("CREATE TOPIC x AS SELECT {select}"));
        assert_eq!(
            deliver(&topic.unwrap_or_else(|error| panic!("{select}: {error}"))),
            *expected,
            "{select}"
        );
    }
}

#[test]
fn topics_follow_standard_rules_and_keep_their_session() {
    assert_delivers(&[
        (r#""i" / 2, q.tbname FROM m AS q WHERE NOT i = 1"#, "1,1;0,x;2,2"),
        (
            "ts, to_char(ts, 'HH24:MI') FROM db.m WHERE ts < '1970-01-01 06:00:00'",
            "1970-01-01T00:00:00,05:30",
        ),
        (
            "now(), current_database(), current_user LIKE 'ada%' FROM d1 WHERE g = 5",
            "2024-06-01T00:00:00,db,true",
        ),
        ("coalesce(i, -1) FROM m WHERE tbname = '2'", "-1;5"),
        ("1 FROM m", "1;1;1;1;1"),
        ("i FROM m WHERE NULL", ""),
    ]);
}

#[test]
fn only_a_new_topic_has_local_days() {
    let sql = "CREATE TOPIC x AS SELECT time_bucket('1 day', ts) FROM m WHERE i = 1";
    let new = create(&store("Asia/Kolkata", Layout::Local), sql).unwrap();
    assert_eq!(deliver(&new), "1969-12-31T18:30:00");
    let old = stored(&TopicDefinition { has_local_days: false, ..new.definition().clone() });
    assert_eq!(deliver(&CompiledTopic::compile(old).unwrap()), "1970-01-01T00:00:00");
}

#[test]
fn a_failing_expression_is_null_for_its_row_only() {
    assert_delivers(&[
        ("10 / i, s::int FROM m", "10,1;5,NULL;NULL,3;NULL,4;2,NULL"),
        ("i * 4611686018427387904 FROM m", "4611686018427387904;NULL;0;NULL;NULL"),
        ("tbname::int FROM m", "1;1;NULL;2;2"),
        ("i FROM m WHERE 10 / i > 1", "1;2;5"),
        ("i, 1 / 0 FROM m WHERE i = 1", "1,NULL"),
    ]);
}

#[test]
fn failures_are_counted_and_name_their_row() {
    let store = store("UTC", Layout::Local);
    for (select, counts, example) in [
        ("i FROM m", (0, 0), ""),
        ("10 / i AS q FROM m", (1, 0), "column q failed on i=0: "),
        ("tbname::int AS n FROM m", (1, 0), "column n failed on tbname=x: "),
        ("s::int FROM m WHERE 10 / i > 1", (2, 1), "WHERE failed on "),
    ] {
        let topic = create(&store, &format!("CREATE TOPIC x AS SELECT {select}")).unwrap();
        let mut failures = Failures::default();
        deliver_counting(&topic, &mut failures);
        assert_eq!((failures.in_columns, failures.in_filter), counts, "{select}");
        assert!(failures.example.starts_with(example), "{select}: {}", failures.example);
    }
}

#[test]
fn reloading_keeps_names_and_types() {
    let store = store("UTC", Layout::Local);
    let topic = create(&store, "RELOAD TOPIC x AS SELECT * FROM m").unwrap();
    assert_eq!(topic.columns(), store.query("SELECT * FROM m").unwrap().columns);
    let topic = create(&store, "CREATE TOPIC x AS SELECT j FROM docs").unwrap();
    assert_eq!(topic.columns()[0].data_type, DataType::Json);
}

#[test]
fn only_a_filter_and_projection_of_one_table_is_a_topic() {
    let mut store = store("UTC", Layout::Local);
    store.run("CREATE VIEW w AS SELECT ts, i FROM m").unwrap();
    for select in [
        "SELECT i FROM w",
        "SELECT 1",
        "SELECT count(*) FROM m",
        "SELECT DISTINCT i FROM m",
        "SELECT i FROM m ORDER BY ts",
        "SELECT i FROM m LIMIT 1",
        "SELECT lag(i) OVER (ORDER BY ts) FROM m",
        "SELECT i FROM m WHERE counter_event(i) IS NULL",
        "SELECT a.i FROM m AS a, m AS b",
        "SELECT m.i FROM m JOIN e USING (ts)",
        "SELECT i FROM m WHERE i IN (SELECT i FROM m)",
        "SELECT i FROM m UNION ALL SELECT i FROM m",
    ] {
        let error = create(&store, &format!("CREATE TOPIC x AS {select}")).expect_err(select);
        assert_eq!(error.code(), Code::InvalidTopicQuery, "{select}: {error}");
    }
}

#[test]
fn a_stable_topic_keeps_its_quoted_identifiers() {
    let store = store("UTC", Layout::Local);
    let sql = r#"CREATE TOPIC x AS STABLE m WHERE "g" = 2"#;
    let Ok(Statement::CreateTopic(topic)) = store.parse(sql) else { panic!("no topic") };
    let TopicSource::Stable { name, filter } = &topic.source else { panic!("no super table") };
    let relation = store.relation(name).unwrap();
    let filter =
        ChildFilter::create_in(store.dialect, filter.as_ref(), sql, &relation, &store.session).unwrap();
    let filter = ChildFilter::compile(stored(filter.definition())).unwrap();
    let tags = RecordBatch::try_new(filter.schema(), vec![Arc::new(Int32Array::from(vec![1, 2]))]).unwrap();
    assert_eq!(filter.matches(&tags, &mut Failures::default()).unwrap(), vec![false, true].into());
}

#[test]
fn definitions_of_the_dialect_have_no_new_fields() {
    let mut store = store("UTC", Layout::Local);
    store.dialect = SqlDialect::Tdengine;
    let topic = create(&store, "CREATE TOPIC x AS SELECT i / 2 FROM m WHERE i = 1").unwrap();
    let json = serde_json::to_string(topic.definition()).unwrap();
    assert!(json.ends_with(r#""now_ns":1717200000000000000}"#), "{json}");
    assert_eq!(deliver(&topic), "0.5");
}
