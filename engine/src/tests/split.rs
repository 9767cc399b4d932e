//! Requests that are routed before a split and arrive after it.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, TimestampMillisecondArray};
use model::grant::{Comparison, Constant, Operand, TagCondition};
use model::{Code, DatabaseInfo, Origin, VgroupId, Zone};
use proto::write::{TableName, TableRun, WriteBlock};
use query::parser::GUESSED_KEY_COMMENT;
use query::source::TableListRequest;
use routing::Location;
use vnode::{ClaimMode, TableDdl};

use super::{Fixture, for_60_tables};

impl Fixture {
    fn layout(&self) -> Arc<DatabaseInfo> {
        Arc::clone(&self.engine.cache.catalog().database("d").unwrap().info)
    }

    /// Splits `vgroup` while the next request of `method` is on its way.
    fn split_during(&self, method: &'static str, vgroup: VgroupId) {
        let (engine, root) = (self.engine.clone(), self.root.clone());
        let split = async move {
            let sql = format!("SPLIT VGROUP {vgroup}");
            engine.execute(&root, &engine.context(None, Zone::UTC), &sql).await.unwrap();
        };
        self.router.script.lock().interruption = Some((method, Box::pin(split)));
    }
}

#[tokio::test]
async fn statements_follow_their_tables_through_a_split() {
    let db = Fixture::new().await;
    let steps = [
        ("define", for_60_tables("CREATE TABLE", "a# USING s TAGS (#) "), "0"),
        ("begin_write", for_60_tables("INSERT INTO", "a# VALUES (1, #) (2, NULL) "), "120"),
        ("lookup_tables", for_60_tables("INSERT INTO", "a# VALUES (3, #) (4, #) "), "240"),
        ("delete", "DELETE FROM s WHERE ts = 2".into(), "180"),
        ("select_children", "DELETE FROM s WHERE ts = 3 AND k >= 0".into(), "120"),
        ("delete", "DELETE FROM s WHERE ts = 4 AND k >= 0".into(), "60"),
    ];
    for (splits, (method, sql, rows)) in (1..).zip(steps) {
        db.split_during(method, db.layout().vgroups[0]);
        db.sql(&sql).await;
        assert_eq!(db.layout().vgroups.len(), 3 + splits, "{method}");
        assert_eq!(db.sql("SELECT COUNT(*) FROM s").await, [rows], "{method}");
    }
    assert_eq!(db.sql("SELECT COUNT(*) FROM s WHERE v = k").await, ["60"]);

    for (method, sql) in [("define", "ALTER TABLE a1 SET TAG k = -1"), ("delete", "DELETE FROM a1")] {
        db.split_during(method, db.layout().vgroup_of("a1").unwrap());
        db.sql(sql).await;
    }
    assert_eq!(db.sql("SELECT TAGS tbname FROM s WHERE k = -1").await, ["a1"]);
    assert_eq!(db.sql("SELECT COUNT(*) FROM s").await, ["59"]);
}

#[tokio::test]
async fn the_tables_of_a_grant_are_found_and_read_through_a_split() {
    let db = Fixture::new().await;
    db.sql(&for_60_tables("CREATE TABLE", "a# USING s TAGS (#) ")).await;
    let stable = db.engine.cache.catalog().database("d").unwrap().stables.get("s").unwrap().uid;
    let (operand, value) = (Operand::Tag("k".to_owned()), Constant::Int(40));
    let condition = TagCondition::Compare { operand, comparison: Comparison::Lt, value };
    let expected = BTreeSet::from_iter((0..40).map(|table| format!("a{table}")));

    for method in ["matching_children", "lookup_tables"] {
        db.split_during(method, db.layout().vgroups[0]);
        let tables = db.engine.matching_tables(&db.layout(), stable, &condition).await.unwrap();
        assert_eq!(tables.len(), expected.len(), "{method}");
        assert_eq!(BTreeSet::from_iter(tables.iter().map(|table| table.name.clone())), expected, "{method}");
    }

    // The list outlives the layout in which it was made.
    let children = db.engine.matching_children(&db.layout(), stable, &condition).await.unwrap();
    db.sql(&format!("SPLIT VGROUP {}", db.layout().vgroup_of("a1").unwrap())).await;
    assert_eq!(db.layout().vgroups.len(), 6);
    let mut names = Vec::new();
    for &vgroup in &db.layout().vgroups {
        let Ok(Location::Local(source)) = db.engine.vnode(vgroup).unwrap().locate().await else { panic!() };
        let tables =
            children.restrict(vgroup, source).tables(TableListRequest { stable, filter: None }).unwrap();
        names.extend(tables.flat_map(Result::unwrap).map(|table| table.name.to_string()));
    }
    names.sort();
    assert_eq!(names, Vec::from_iter(expected));
}

#[tokio::test]
async fn a_checked_insert_repeats_only_the_vgroups_whose_claims_have_ended() {
    /// Returns the number of writes that were sent, and the number of vgroups that have the tables.
    async fn insert(db: &Fixture, tick: usize) -> (usize, usize) {
        let head = format!("INSERT INTO t VALUES ({tick}, 1, 'north')");
        let sql = for_60_tables(&head, &format!("a# USING s TAGS (#) VALUES ({tick}, #) "));
        let cx = db.engine.context(Some("d".into()), Zone::UTC);
        db.router.take_requests();
        Box::pin(db.engine.insert_claimed(&db.root, &cx, &sql)).await.unwrap();
        let (_, writes) =
            db.router.take_requests().into_iter().find(|(method, _)| *method == "begin_write").unwrap();
        assert_eq!(db.sql("SELECT COUNT(*) FROM s").await, [(60 * tick).to_string()]);
        assert_eq!(db.sql("SELECT COUNT(*) FROM t").await, [tick.to_string()]);
        let layout = db.layout();
        let names = (0..60).map(|table| format!("a{table}")).chain(["t".to_owned()]);
        (writes, BTreeSet::from_iter(names.map(|name| layout.vgroup_of(&name))).len())
    }

    let db = Fixture::new().await;
    db.sql(&format!("CREATE TABLE t (ts TIMESTAMP, v INT, site VARCHAR(8)) COMMENT '{GUESSED_KEY_COMMENT}'"))
        .await;

    // Another node checks one table. Topics would deliver the rows of any other vgroup that is written again.
    let vnode = db.engine.vnode(db.layout().vgroup_of("t").unwrap()).unwrap();
    let claim = async move {
        let ddl = TableDdl::Claim { name: "t".to_owned(), holder: 1, mode: ClaimMode::Turn };
        vnode.define(ddl, Origin::Client).await.unwrap();
    };
    db.router.script.lock().interruption = Some(("begin_write", Box::pin(claim)));
    let (writes, vgroups) = insert(&db, 1).await;
    assert_eq!(writes, vgroups + 1);

    // A split before the claims needs no second attempt.
    db.split_during("define", db.layout().vgroup_of("a0").unwrap());
    let (writes, vgroups) = insert(&db, 2).await;
    assert_eq!(writes, vgroups);

    // A split after the claims ends them.
    db.split_during("begin_write", db.layout().vgroup_of("t").unwrap());
    let (writes, vgroups) = insert(&db, 3).await;
    assert!(writes > vgroups, "{writes} writes to {vgroups} vgroups");
    assert_eq!(db.layout().vgroups.len(), 5);
}

#[tokio::test]
async fn cached_series_follow_a_split() {
    let db = Fixture::new().await;
    for tick in 1..=4 {
        if tick == 3 {
            db.split_during("begin_write", db.layout().vgroups[0]);
        }
        let text: String = (0..60).map(|host| format!("m,h={host} v=1 {tick}\n")).collect();
        db.router.take_requests();
        assert_eq!(db.lines(&text).await.unwrap(), 60);
    }
    assert_eq!(db.router.take_requests()[0], ("begin_write", 4));
    assert_eq!(db.sql("SELECT COUNT(*) FROM m PARTITION BY tbname").await, ["4"; 60]);
}

#[tokio::test]
async fn a_block_that_names_a_split_vgroup_is_validated_and_divided() {
    let db = Fixture::new().await;
    let (before, parent) = (db.layout(), db.layout().vgroups[0]);
    let target = db.engine.write_target(&db.root, "d", "s").await.unwrap();
    let names = (0..).map(|n| format!("a{n}")).filter(|name| before.vgroup_of(name) == Some(parent));
    let run = |(k, name): (u32, String)| {
        let table = Arc::new(TableName::new(name, Some(vec![model::Value::Int(k.into())])));
        TableRun { table, end: 2 * k + 2 }
    };
    let arrays: [ArrayRef; 2] = [
        Arc::new(
            TimestampMillisecondArray::from_iter_values((0..20).map(|row| row % 2))
                .with_data_type(model::DataType::Timestamp.arrow(before.options.precision)),
        ),
        Arc::new(Int32Array::from_iter_values((0..20).map(|row| row / 2))),
    ];
    let columns = target.schema.columns.iter().map(|column| column.id).zip(arrays).collect();
    let block = WriteBlock { stable: target.stable, columns, runs: (0..10).zip(names).map(run).collect() };
    db.sql(&format!("SPLIT VGROUP {parent}")).await;

    let write = async |vgroup, block| {
        db.engine.start_write(&db.root, "d", vec![(vgroup, block)]).await?.finish().await
    };
    for end in [0, 19, u32::MAX] {
        let mut bad = block.clone();
        bad.runs[9].end = end;
        assert_eq!(write(parent, bad).await.unwrap_err().code(), Code::BadRequest);
    }
    assert_eq!(write(VgroupId(99), block.clone()).await.unwrap_err().code(), Code::InvalidVgroup);
    db.router.take_requests();
    assert_eq!(write(parent, block).await.unwrap(), 20);
    assert_eq!(db.router.take_requests(), [("begin_write", 2)]);
    assert_eq!(db.sql("SELECT COUNT(*) FROM s WHERE v = k PARTITION BY tbname").await, ["2"; 10]);
}
