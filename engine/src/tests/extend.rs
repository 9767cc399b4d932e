//! The schema changes of ingest.

use std::sync::Arc;

use futures::future::join_all;
use ingest::{Datum, NeededSchema, Role, SchemaRules, Style, TimeRules, ValueRules};
use model::{Clock as _, Code, Precision, Result, Zone};

use super::{Fixture, PASSWORD, log_in};

impl Fixture {
    /// Checks one row of numbers against the super table `table`.
    fn need(&self, table: &str, fields: &[(&str, &str)]) -> Result<NeededSchema> {
        let stored = self.engine.cache.catalog().database("d")?.stables.get(table).cloned();
        let rules =
            SchemaRules { style: Style::Messages, auto_columns: true, now_ns: self.engine.clock.now_ns() };
        let mut needed = NeededSchema::new(table, stored, rules, Arc::clone(self.engine.schema_cache()));
        let reading = ValueRules {
            type_cast: true,
            integers_as_bigint: false,
            max_string_bytes: 0,
            precision: Precision::Ms,
            time: &TimeRules::in_zone(Zone::UTC),
            received_ns: 0,
        };
        for (name, number) in fields {
            needed.admit(Role::Field, name, &Datum::Number(number), 0, &reading)?;
        }
        needed.commit();
        Ok(needed)
    }

    async fn extend(&self, needs: &[NeededSchema]) -> Vec<Option<Code>> {
        let results = self.engine.extend_schemas(&self.root, "d", &Vec::from_iter(needs)).await.unwrap();
        results.into_iter().map(|result| result.err().map(|error| error.code())).collect()
    }

    async fn types(&self, table: &str) -> String {
        self.column(&self.root, &format!("DESCRIBE {table}"), 1).await.unwrap().join(" ")
    }
}

#[tokio::test]
async fn many_tables_take_as_many_records_as_one_and_a_refusal_costs_no_other() {
    let db = Fixture::new().await;
    db.sql("CREATE TABLE child USING s TAGS (1)").await;
    db.sql("CREATE VIEW a_view AS SELECT * FROM s").await;
    let version = || db.engine.cache.metadata().version().0;
    let before = version();
    assert_eq!(db.extend(&[db.need("one", &[("a", "1")]).unwrap()]).await, [None]);
    let (records, before) = (version() - before, version());

    let names =
        ["child", "a_view", "s", "one"].map(String::from).into_iter().chain((0..20).map(|n| format!("m{n}")));
    let needs = Vec::from_iter(names.map(|name| db.need(&name, &[("b", "1"), ("v", "1.5")]).unwrap()));
    let refusals = db.extend(&needs).await;
    assert_eq!(refusals[0], Some(Code::TableExists));
    assert!(refusals[1].is_some() && refusals[2..].iter().all(Option::is_none), "{refusals:?}");
    assert_eq!(version() - before, records);
    assert_eq!(db.types("s").await, "TIMESTAMP DOUBLE DOUBLE INT");
    assert_eq!(db.sql("SHOW STABLES").await.len(), 22);

    let stranger = log_in(&db.engine, "u", PASSWORD).await;
    let need = db.need("s", &[("c", "1")]).unwrap();
    db.engine.extend_schemas(&stranger, "d", &[&need]).await.unwrap_err();
}

#[tokio::test]
async fn a_widening_that_would_round_changes_nothing_and_rejects_the_value() {
    let db = Fixture::new().await;
    db.sql("CREATE STABLE big (ts TIMESTAMP, v BIGINT, w BIGINT) TAGS (k INT)").await;
    db.sql("INSERT INTO b USING big TAGS (1) VALUES (1, 9007199254740993, 9007199254740992)").await;
    let needs =
        [db.need("big", &[("v", "1.5"), ("x", "1")]).unwrap(), db.need("other", &[("x", "1")]).unwrap()];
    // The time of the request, as a writer keeps it.
    let mut again = db.need("big", &[]).unwrap();
    assert_eq!(db.extend(&needs).await, [None, None]);
    assert_eq!(db.types("big").await, "TIMESTAMP BIGINT BIGINT INT");
    assert_eq!(db.sql("SHOW STABLES").await.len(), 2);
    let error = again.admit_scalar(Role::Field, "v", &mut ingest::Scalar::double(1.5), 0).unwrap_err();
    assert!(error.message().contains("2^53"), "{error}");

    assert_eq!(db.extend(&[db.need("big", &[("w", "1.5")]).unwrap()]).await, [None]);
    assert_eq!(db.types("big").await, "TIMESTAMP BIGINT DOUBLE INT");
    assert_eq!(db.sql("SELECT v FROM big").await, ["9007199254740993"]);
}

#[tokio::test]
async fn needs_that_ddl_has_overtaken_are_checked_again() {
    let db = Fixture::new().await;
    let stale = [db.need("s", &[("v", "1.5")]).unwrap(), db.need("new", &[("a", "1")]).unwrap()];
    db.sql("DROP STABLE s").await;
    db.sql("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    db.sql("CREATE STABLE `new` (ts TIMESTAMP, a BOOL) TAGS (k INT)").await;
    assert_eq!(db.extend(&stale).await, [None, None]);
    assert_eq!([db.types("s").await, db.types("`new`").await], ["TIMESTAMP INT INT", "TIMESTAMP BOOL INT"]);
}

#[tokio::test]
async fn of_a_large_integer_and_a_float_that_race_exactly_one_is_stored() {
    let db = &Fixture::new().await;
    for round in 0..8 {
        db.lines(&format!("r{round} v=1i 1")).await.unwrap();
        let (integer, float) = (format!("r{round} v=9007199254740993i 2"), format!("r{round} v=1.5 3"));
        let greatest = format!("SELECT MAX(v) FROM r{round}");
        let late_integer = async {
            for _ in 0..round {
                db.sql(&greatest).await;
            }
            db.lines(&integer).await
        };
        let (float, integer) = tokio::join!(db.lines(&float), late_integer);
        assert_ne!(float.is_ok(), integer.is_ok(), "{float:?} {integer:?}");
        assert_eq!(db.sql(&greatest).await, [if float.is_ok() { "1.5" } else { "9007199254740993" }]);
    }
}

#[tokio::test]
async fn concurrent_writers_agree_on_roles_and_types() {
    let db = &Fixture::new().await;
    let lines = ["m,x=a v=1i 1", "m x=2i,v=2.5 2", "m,x=a,v=b x=3.5 3", "m v=4u,x=4i8 4"];
    for written in join_all(lines.map(|line| db.lines(line))).await {
        assert_eq!(written.unwrap(), 1);
    }
    let catalog = db.engine.cache.catalog();
    let schema = &catalog.database("d").unwrap().stables.get("m").unwrap().schema;
    for (field, sum) in [("v", "7.5"), ("x", "9.5")] {
        let column = &ingest::stored_column(schema, Role::Field, field).unwrap().name;
        assert_eq!(db.sql(&format!("SELECT SUM(`{column}`) FROM m")).await, [sum]);
    }
}
