//! Which queries a stream accepts, and the columns, tags and child tables of its target.

use arrow::record_batch::RecordBatch;
use model::{Code, DataType, Precision, Result, TableSchema, Value};
use query::ast::{Statement, first_schema};
use query::parser::parse_create_stream;
use query::source::TimeRange;
use query::stream::{Child, FittedPlan, Partitioning, StreamPlan, analyze, value_at};

use crate::store::{Answer, Store};

fn store() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE s (ts TIMESTAMP, v INT, note VARCHAR(8)) TAGS (g INT, site VARCHAR(8))",
            "CREATE TABLE a USING s TAGS (1,'x.y') b USING s TAGS (1,NULL) empty USING s TAGS (2,'z')",
            "INSERT INTO a VALUES (0,1,'p') (1000,2,'q') b VALUES (0,3,'p')",
            "CREATE TABLE keyed (ts TIMESTAMP, k INT PRIMARY KEY, v INT)",
            "CREATE VIEW seen AS SELECT * FROM s",
        ],
    )
}

/// Analyzes the part of CREATE STREAM that begins with INTO.
fn analyzed(store: &Store, sql: &str) -> Result<StreamPlan> {
    let create = parse_create_stream(&format!("CREATE STREAM st {sql}"))?;
    analyze(&create, &store.relations(&create.query)?, &store.session)
}

/// The plan for a target that the stream creates.
pub(crate) fn fitted(store: &Store, sql: &str) -> Result<FittedPlan> {
    let plan = analyzed(store, sql)?;
    let schema = plan.target_schema()?;
    plan.fit(&schema, Precision::Ms)
}

pub(crate) fn rows(answer: &Answer) -> Vec<Vec<Value>> {
    let rows = answer.batches.iter().flat_map(|batch| {
        (0..batch.num_rows()).map(|row| batch.columns().iter().map(|c| value_at(c, row).unwrap()).collect())
    });
    rows.collect()
}

fn schema(store: &Store, definition: &str) -> TableSchema {
    let Ok(Statement::CreateStable { columns, tags, .. }) =
        store.parse(&format!("CREATE STABLE t {definition}"))
    else {
        panic!("invalid definition: {definition}")
    };
    first_schema(columns, tags)
}

/// The children of all results, in order of their names.
fn children(store: &Store, plan: &FittedPlan) -> Vec<Child> {
    let batches = store.answer(plan.query(None, TimeRange::ALL)).unwrap().batches;
    let all =
        batches.iter().flat_map(|batch| (0..batch.num_rows()).map(|row| plan.child(batch, row).unwrap()));
    let mut children: Vec<Child> = all.collect();
    children.sort_by(|one, other| one.name.cmp(&other.name));
    children.dedup();
    children
}

#[test]
fn queries_that_cannot_be_maintained_are_refused_with_a_remedy() {
    let store = store();
    for (select, named) in [
        ("SELECT ts, v FROM a UNION ALL SELECT ts, v FROM b", "UNION"),
        ("SELECT a.ts, b.v FROM a JOIN b ON a.ts = b.ts", "join"),
        ("SELECT * FROM (SELECT * FROM a)", "subquery"),
        ("SELECT * FROM a WHERE v IN (SELECT v FROM b)", "subquery"),
        ("SELECT * FROM seen", "view"),
        ("SELECT 1", "FROM"),
        ("SELECT * FROM a ORDER BY v", "ORDER BY"),
        ("SELECT * FROM a LIMIT 1", "LIMIT"),
        ("SELECT DISTINCT v FROM a", "DISTINCT"),
        ("SELECT COUNT(*) FROM s GROUP BY g", "GROUP BY"),
        ("SELECT COUNT(*) FROM s PARTITION BY g", "without a window"),
        ("SELECT ts, DIFF(v) FROM a", "DIFF"),
        ("SELECT ts, SUM(v) OVER (ORDER BY ts) FROM a", "OVER"),
        ("SELECT ts, COUNTER_EVENT(v) FROM a", "COUNTER_EVENT"),
        ("SELECT COUNT(*) FROM a WHERE COUNTER_EVENT(v, 5) IS NULL INTERVAL(1s)", "COUNTER_EVENT"),
        ("SELECT ts, RAND() FROM a", "RAND"),
        ("SELECT * FROM a WHERE ts > NOW - 1h", "NOW"),
        ("SELECT _qstart, COUNT(*) FROM a INTERVAL(1s)", "_qstart"),
        ("SELECT TOP(v, 2) FROM a INTERVAL(1s)", "TOP"),
        ("SELECT TWA(v) FROM s INTERVAL(1s)", "several tables"),
        ("SELECT TWA(v) FROM a PARTITION BY note INTERVAL(1s)", "by a column"),
        ("SELECT TWA(v) FROM keyed INTERVAL(1s)", "composite key"),
        ("SELECT COUNT(*) FROM s INTERVAL(1s) HAVING ELAPSED(ts) > 1", "ELAPSED"),
        ("SELECT IRATE(v) FROM s PARTITION BY g INTERVAL(1s)", "IRATE"),
        ("SELECT COUNT(*) FROM a INTERVAL(1s) FILL(PREV)", "FILL"),
        ("SELECT COUNT(*) FROM a INTERVAL(1s, AUTO)", "AUTO"),
        ("SELECT COUNT(*) FROM s STATE_WINDOW(v)", "several tables"),
        ("SELECT COUNT(*) FROM keyed COUNT_WINDOW(2)", "composite key"),
    ] {
        let error = analyzed(&store, &format!("INTO out AS {select}")).unwrap_err();
        assert_eq!(error.code(), Code::InvalidStreamQuery, "{select}: {error}");
        assert!(error.message().contains(named), "{select}: {error}");
        assert_ne!(error.help(), Code::InvalidStreamQuery.help(), "{select}");
    }
}

#[test]
fn points_are_the_rows_that_a_counter_or_average_reads() {
    let store = Store::with(
        "UTC",
        &[
            "CREATE TABLE t (ts TIMESTAMP, x DOUBLE, y INT)",
            "INSERT INTO t VALUES (1,1,0) (2,1e308,1) (3,NULL,1) (4,1,1)",
        ],
    );
    let select = "SELECT INCREASE(x * 10), RATE(x * 10), TWA(x) FROM t WHERE y = 1 INTERVAL(1s)";
    let plan = analyzed(&store, &format!("INTO out AS {select}")).unwrap();
    assert_eq!((plan.interpolated_series(), plan.series()), (0..1, 0..2));
    let times = |series: usize| {
        let points = rows(&store.answer(plan.points_query(None, TimeRange::ALL, &[series])).unwrap());
        Vec::from_iter(points.iter().map(|row| row[1].clone()))
    };
    assert_eq!(times(0), [2, 4].map(Value::Timestamp));
    // An infinite value is no reading.
    assert_eq!(times(1), [Value::Timestamp(4)]);
    assert!(
        !analyzed(&store, "INTO out AS SELECT TWA(x) FROM t SESSION(ts, 1s)").unwrap().reads_previous_row()
    );
}

#[test]
fn a_new_target_has_the_key_first() {
    let store = store();
    let group = "TAGS (group_id BIGINT UNSIGNED)";
    for (sql, columns, tags) in [
        ("AS SELECT COUNT(*) FROM s INTERVAL(1s)", "`_wstart` TIMESTAMP, `count(*)` BIGINT", group),
        ("AS SELECT MAX(v) m, _wstart FROM s INTERVAL(1s)", "`_wstart` TIMESTAMP, m INT", group),
        ("AS SELECT _wend e, MAX(v) m FROM s INTERVAL(1s)", "`_wstart` TIMESTAMP, e TIMESTAMP, m INT", group),
        ("(t, m) AS SELECT MAX(v) FROM s INTERVAL(1s)", "t TIMESTAMP, m INT", group),
        ("AS SELECT v, '' e FROM a", "ts TIMESTAMP, v INT, e VARCHAR(1)", group),
        ("AS SELECT v, k FROM keyed", "ts TIMESTAMP, k INT PRIMARY KEY, v INT", group),
        ("AS SELECT v group_id FROM a", "ts TIMESTAMP, group_id INT", "TAGS (group_id_ BIGINT UNSIGNED)"),
        (
            "TAGS (t VARCHAR(20), g) AS SELECT v FROM s PARTITION BY tbname t",
            "ts TIMESTAMP, v INT",
            "TAGS (t VARCHAR(20), g INT)",
        ),
    ] {
        let found = analyzed(&store, &format!("INTO out {sql}")).and_then(|plan| plan.target_schema());
        assert_eq!(found.unwrap(), schema(&store, &format!("({columns}) {tags}")), "{sql}");
    }
}

#[test]
fn partition_keys_become_tags_after_the_group_id() {
    let store = store();
    for (select, keys, tags) in [
        ("MAX(v) m", "site, g", vec!["site", "g"]),
        ("MAX(v) m", "s.note", vec!["note"]),
        ("MAX(v) m", "tbname", vec!["tag_tbname"]),
        ("MAX(v) m", "tbname AS meter, UPPER(site) AS upper_site, g + 1", vec!["meter", "upper_site"]),
        ("site, MAX(v) g", "site, s.g", vec!["tag_site", "tag_g"]),
        ("MAX(v) m", "g AS group_id", vec!["tag_group_id"]),
        ("MAX(v) m", "CAST(v AS DECIMAL(9, 2)) AS amount, g", vec!["g"]),
        ("MAX(v) m", "CAST(v AS VARCHAR(16383)) AS long_key, g", vec!["g"]),
        ("MAX(v) `a``.b`", "g AS `a``.b`", vec!["tag_a`.b"]),
    ] {
        let sql = format!("INTO out AS SELECT {select} FROM s PARTITION BY {keys} INTERVAL(1s)");
        let schema = analyzed(&store, &sql).unwrap().target_schema().unwrap();
        let names = Vec::from_iter(schema.tags.iter().map(|tag| tag.name.as_str()));
        assert_eq!((names[0], &names[1..]), ("group_id", &tags[..]), "{sql}");
        let plan = fitted(&store, &sql).unwrap();
        assert_eq!(plan.key_tag_names(), tags, "{sql}");
        assert!(children(&store, &plan).iter().any(|child| !child.tags.contains(&Value::Null)), "{sql}");
    }
}

#[test]
fn an_existing_stream_fills_only_its_own_key_tags_and_keeps_its_children() {
    let store = store();
    let target = schema(&store, "(t TIMESTAMP, m INT) TAGS (group_id BIGINT UNSIGNED, g BIGINT)");
    let plan = analyzed(&store, "INTO out AS SELECT MAX(v) FROM s PARTITION BY g INTERVAL(1s)").unwrap();
    let child = |names: &[String]| {
        children(&store, &plan.clone().refit(&target, Precision::Ms, names).unwrap()).remove(0)
    };
    let (old, new) = (child(&[]), child(&["g".to_owned()]));
    assert_eq!((&old.name, &old.tags[0]), (&new.name, &new.tags[0]));
    assert_eq!([&old.tags[1], &new.tags[1]], [&Value::Null, &Value::Int(1)]);
}

#[test]
fn a_key_tag_that_is_too_short_names_a_wider_type() {
    let store = store();
    let target = schema(&store, "(t TIMESTAMP, m INT) TAGS (site VARCHAR(2))");
    for (tags, wider) in [("", Some(("site".to_owned(), DataType::Varchar(4)))), ("TAGS (site)", None)] {
        let sql = format!("INTO out {tags} AS SELECT MAX(v) FROM a PARTITION BY site INTERVAL(1s)");
        let plan = analyzed(&store, &sql).unwrap().fit(&target, Precision::Ms).unwrap();
        let batches = store.answer(plan.query(None, TimeRange::ALL)).unwrap().batches;
        assert_eq!(plan.wider_key_tag(batches.iter().find(|batch| batch.num_rows() > 0).unwrap(), 0), wider);
    }
}

#[test]
fn a_target_that_cannot_be_created_is_refused() {
    let store = store();
    for (sql, code) in [
        ("AS SELECT ts FROM a", Code::ColumnCount),
        ("AS SELECT ts, v, v FROM a", Code::DuplicateColumn),
        ("TAGS (g) AS SELECT ts, g FROM s PARTITION BY g", Code::DuplicateColumn),
        ("(t, x, y) AS SELECT ts, v FROM a", Code::ColumnCount),
        ("(x, t) AS SELECT v, ts FROM a", Code::StreamTargetInvalid),
        ("TAGS (nothing INT) AS SELECT v FROM s PARTITION BY g", Code::InvalidColumn),
        ("TAGS (site) AS SELECT MAX(v) FROM s PARTITION BY g INTERVAL(1s)", Code::InvalidColumn),
        ("TAGS (site INT) AS SELECT v FROM s PARTITION BY site", Code::StreamTargetInvalid),
        ("SUBTABLE(note) AS SELECT v FROM s PARTITION BY tbname", Code::InvalidStreamQuery),
        ("SUBTABLE(g) AS SELECT v FROM s PARTITION BY g", Code::InvalidStreamQuery),
        ("AS SELECT nothing FROM a", Code::InvalidColumn),
    ] {
        assert_eq!(fitted(&store, &format!("INTO out {sql}")).unwrap_err().code(), code, "{sql}");
    }
}

#[test]
fn results_are_mapped_and_converted_to_an_existing_target() {
    let store = store();
    let target = schema(&store, "(t TIMESTAMP, x FLOAT, y INT, z VARCHAR(1)) TAGS (other INT, g BIGINT)");
    let sql = "INTO out (z, t, x) TAGS (g) AS SELECT SUM(v) * 10, _wstart, COUNT(*) FROM s PARTITION BY g INTERVAL(1m)";
    let plan = analyzed(&store, sql).unwrap().fit(&target, Precision::Ms).unwrap();
    assert!(plan.columns().iter().map(|column| &column.name).eq(["t", "x", "z"]));
    let batch = first_results(&store, &plan);
    let found = plan.columns().iter().zip(batch.columns());
    let found = Vec::from_iter(
        found.map(|(def, values)| value_at(&plan.converted(def, values).unwrap(), 0).unwrap()),
    );
    assert_eq!(found, [Value::Timestamp(0), Value::Float(3.0), Value::Text("60".into())]);
    assert_eq!(children(&store, &plan)[0].tags, [Value::Null, Value::Int(1)]);
}

fn first_results(store: &Store, plan: &FittedPlan) -> RecordBatch {
    let batches = store.answer(plan.query(None, TimeRange::ALL)).unwrap().batches;
    batches.into_iter().find(|batch| batch.num_rows() > 0).unwrap()
}

#[test]
fn a_key_that_does_not_fit_its_tag_is_an_error() {
    let store = store();
    for (factor, expected) in [(100, Ok(vec![Value::Int(100)])), (300, Err(Code::WrongValueType))] {
        let sql = format!(
            "INTO out TAGS (k TINYINT) AS SELECT MAX(v) FROM s PARTITION BY g * {factor} AS k INTERVAL(1m)"
        );
        let plan = fitted(&store, &sql).unwrap();
        let child = plan.child(&first_results(&store, &plan), 0);
        assert_eq!(child.map(|child| child.tags).map_err(|error| error.code()), expected);
    }
}

#[test]
fn an_unfit_target_is_refused() {
    let store = store();
    let target = schema(&store, "(t TIMESTAMP, x INT, y INT) TAGS (p INT, q INT)");
    for (sql, code) in [
        ("AS SELECT ts, v FROM a", Code::ColumnCount),
        ("AS SELECT ts, v, note FROM a", Code::StreamTargetInvalid),
        ("AS SELECT * FROM keyed", Code::StreamTargetInvalid),
        ("(x, y) AS SELECT ts, v FROM a", Code::StreamTargetInvalid),
        ("(t, nothing) AS SELECT ts, v FROM a", Code::InvalidColumn),
        ("(t, x) TAGS (g) AS SELECT ts, v FROM s PARTITION BY g", Code::InvalidTag),
    ] {
        let error =
            analyzed(&store, &format!("INTO out {sql}")).unwrap().fit(&target, Precision::Ms).unwrap_err();
        assert_eq!(error.code(), code, "{sql}: {error}");
    }
    let plan = analyzed(&store, "INTO out AS SELECT ts, v, g FROM a").unwrap();
    assert_eq!(plan.fit(&target, Precision::Ns).unwrap_err().code(), Code::StreamTargetInvalid);
}

/// The first result that `plan` writes, as `column=value`.
fn first_result(store: &Store, plan: &FittedPlan) -> String {
    let row = rows(&store.answer(plan.query(None, TimeRange::ALL)).unwrap()).remove(0);
    let values = plan.columns().iter().zip(row).skip(1).map(|(def, value)| format!("{}={value}", def.name));
    Vec::from_iter(values).join(" ")
}

/// The statement that is stored for a new stream into `target`, and its plan.
fn matched(store: &Store, sql: &str, target: &TableSchema) -> (String, FittedPlan) {
    let mut create = parse_create_stream(&format!("CREATE STREAM st {sql}")).unwrap();
    let mut plan = analyzed(store, sql).unwrap();
    plan.match_by_name(&mut create, target).unwrap();
    (create.sql.replace("CREATE STREAM st ", ""), plan.fit(target, Precision::Ms).unwrap())
}

#[test]
fn a_new_stream_matches_its_target_by_name_if_that_has_all_names() {
    let store = store();
    let target = schema(&store, "(t TIMESTAMP, total BIGINT, n BIGINT) TAGS (group_id BIGINT UNSIGNED)");
    for (into, items, expected) in [
        ("out", "_wstart, SUM(v) AS total, COUNT(*) AS n", "total=3 n=2"),
        ("out", "_wstart AS ts, COUNT(*) AS n, SUM(v) AS total", "total=3 n=2"),
        ("db.`out`", "COUNT(*) AS n, SUM(v) AS total", "total=3 n=2"),
        ("out", "COUNT(*) AS n, _wstart, SUM(v) AS total", "total=3 n=2"),
        ("out", "COUNT(*) AS n", "n=2"),
        ("out", "COUNT(*) AS n, SUM(v) AS other", "total=2 n=3"),
        ("out", "COUNT(*) AS n, SUM(v) AS n", "total=2 n=3"),
        ("out (t, total, n)", "COUNT(*) AS n, SUM(v) AS total", "total=2 n=3"),
    ] {
        let (stored, plan) =
            matched(&store, &format!("INTO {into} AS SELECT {items} FROM a INTERVAL(1h)"), &target);
        assert_eq!(first_result(&store, &plan), expected, "{stored}");
        let restarted = analyzed(&store, &stored).unwrap().refit(&target, Precision::Ms, &[]).unwrap();
        assert_eq!(first_result(&store, &restarted), expected, "{stored}");
    }

    // A stream of an earlier release keeps its columns.
    let earlier = analyzed(&store, "INTO out AS SELECT COUNT(*) AS n, SUM(v) AS total FROM a INTERVAL(1h)");
    let earlier = earlier.unwrap().refit(&target, Precision::Ms, &[]).unwrap();
    assert_eq!(first_result(&store, &earlier), "total=2 n=3");
}

#[test]
fn a_wildcard_that_was_matched_by_name_survives_an_added_column() {
    let table = |definition: &str, row: &str| {
        Store::with(
            "UTC",
            &[&format!("CREATE TABLE w ({definition})"), &format!("INSERT INTO w VALUES ({row})")],
        )
    };
    let before = table("ts TIMESTAMP, x INT, y INT", "0, 1, 2");
    let target = schema(&before, "(t TIMESTAMP, y INT, own INT, x INT) TAGS (group_id BIGINT UNSIGNED)");
    let (stored, _) = matched(&before, "INTO out AS SELECT * FROM w", &target);
    let after = table("ts TIMESTAMP, x INT, y INT, z INT", "0, 1, 2, 3");
    let plan = analyzed(&after, &stored).unwrap().refit(&target, Precision::Ms, &[]).unwrap();
    assert_eq!(first_result(&after, &plan), "y=2 x=1");
}

#[test]
fn a_running_stream_survives_added_columns() {
    let store = store();
    for (select, target, written) in [
        ("SELECT * FROM s", "ts TIMESTAMP, v INT, g INT, site VARCHAR(8)", vec!["ts", "v", "g", "site"]),
        ("SELECT ts, v FROM s", "t TIMESTAMP, x INT, added INT", vec!["t", "x"]),
    ] {
        let target = schema(&store, &format!("({target}) TAGS (group_id BIGINT UNSIGNED)"));
        let plan = analyzed(&store, &format!("INTO out AS {select}")).unwrap();
        assert_eq!(plan.clone().fit(&target, Precision::Ms).unwrap_err().code(), Code::ColumnCount);
        assert!(
            plan.refit(&target, Precision::Ms, &[]).unwrap().columns().iter().map(|c| &c.name).eq(written)
        );
    }
}

#[test]
fn partitions_are_classified() {
    let store = store();
    for (rest, partitioning, reads_tags) in [
        ("s INTERVAL(1s)", Partitioning::Single, false),
        ("a PARTITION BY g INTERVAL(1s)", Partitioning::Single, true),
        ("s PARTITION BY s.tbname INTERVAL(1s)", Partitioning::PerTable, false),
        ("s WHERE g = 1 PARTITION BY tbname INTERVAL(1s)", Partitioning::PerTable, true),
        ("s PARTITION BY g INTERVAL(1s)", Partitioning::Other, true),
        ("s PARTITION BY tbname, note INTERVAL(1s)", Partitioning::Other, false),
    ] {
        let plan = analyzed(&store, &format!("INTO out AS SELECT COUNT(*) FROM {rest}")).unwrap();
        assert_eq!((plan.partitioning(), plan.reads_tags()), (partitioning, reads_tags), "{rest}");
    }
}

/// Names are stored, so these must never change.
#[test]
fn child_names_are_stable() {
    let store = store();
    let sql = "INTO out SUBTABLE(CONCAT(t, '-', site)) AS SELECT COUNT(*) FROM s PARTITION BY tbname t INTERVAL(1s)";
    let plan = fitted(&store, sql).unwrap();
    let found = children(&store, &plan);
    // The name of b is NULL, because its site is.
    let names: Vec<&str> = found.iter().map(|child| child.name.as_str()).collect();
    assert_eq!(names, ["a-x_y_out_17381921633576911300", "t_3bd8a0b5256e5469e099829bcd4fab98"]);
    assert_eq!(found[0].tags, [Value::UInt(17_381_921_633_576_911_300), Value::Text("a".into())]);
    assert!(names.iter().all(|name| plan.owns_child(name)));
    for foreign in ["mine", "a_out_", "a_other_1", "t_0123456789abcdef0123456789abcdef"] {
        assert!(!plan.owns_child(foreign), "{foreign}");
    }
}

#[test]
fn long_names_are_cut_and_long_tags_are_errors() {
    let store = store();
    let sql =
        "INTO out TAGS (site VARCHAR(2)) SUBTABLE(REPEAT('水', 99)) AS SELECT v FROM s PARTITION BY tbname";
    let plan = fitted(&store, sql).unwrap();
    let batch = |table: &str| {
        let batches = store.answer(plan.children_query(Some(&[table.to_owned()]))).unwrap().batches;
        batches.into_iter().find(|batch| batch.num_rows() > 0).unwrap()
    };
    let [long, short] = ["a", "empty"].map(batch);
    assert_eq!(plan.child(&long, 0).unwrap_err().code(), Code::ValueTooLong);
    let child = plan.child(&short, 0).unwrap();
    assert!((190..=192).contains(&child.name.len()), "{}", child.name);
    assert_ne!(child.name, plan.child_name(&long, 0).unwrap());
}

#[test]
fn tables_and_results_give_the_same_children() {
    let store = store();
    let sql =
        "INTO out TAGS (g, t) SUBTABLE(site) AS SELECT MAX(v) FROM s PARTITION BY tbname t INTERVAL(1s)";
    let plan = fitted(&store, sql).unwrap();
    let mut listed = Vec::new();
    for batch in store.answer(plan.children_query(None)).unwrap().batches {
        listed.extend((0..batch.num_rows()).map(|row| plan.child(&batch, row).unwrap()));
    }
    let with_rows = children(&store, &plan);
    assert_eq!((listed.len(), with_rows.len()), (3, 2));
    assert!(with_rows.iter().all(|child| listed.contains(child)), "{listed:?} {with_rows:?}");
}

#[test]
fn the_target_is_read_by_child_and_time() {
    let mut store = store();
    for sql in [
        "CREATE STABLE out (`_wstart` TIMESTAMP, `count(*)` BIGINT) TAGS (group_id BIGINT UNSIGNED)",
        "CREATE TABLE p USING out TAGS (1) q USING out TAGS (2)",
        "INSERT INTO p VALUES (0,1) (1000,2) q VALUES (1000,3)",
    ] {
        store.run(sql).unwrap();
    }
    let plan = fitted(&store, "INTO out AS SELECT COUNT(*) FROM s INTERVAL(1s)").unwrap();
    let query = plan.target_query(Some(&["p".to_owned()]), TimeRange { first: 1, ..TimeRange::ALL });
    assert_eq!(
        rows(&store.answer(query).unwrap()),
        [[Value::Timestamp(1000), Value::Int(2), Value::Text("p".into())]]
    );
}
