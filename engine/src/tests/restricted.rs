//! A user whose only access is by grants on tables. Every name and value that she must not learn contains `secret`.

use arrow::util::display::array_value_to_string;
use model::{Code, Result, SqlDialect, VgroupId, Zone};
use query::binding::Argument;
use query::parser::parse_query;

use super::{Fixture, PASSWORD, log_in};
use crate::select::Purpose;
use crate::{Outcome, SchemaRequest, Session, TableSearch, TableSet};

const DIALECTS: [SqlDialect; 2] = [SqlDialect::Tdengine, SqlDialect::Standard];

/// `u` reads `own1` and `own2` of `m`, the table `tariff` and the view `readings`.
struct Customer {
    db: Fixture,
    user: Session,
}

impl Customer {
    async fn new() -> Self {
        let db = Fixture::new().await;
        for sql in [
            "CREATE DATABASE secret_db VGROUPS 1",
            "CREATE STABLE m (ts TIMESTAMP, v INT, note VARCHAR(16)) TAGS (ss_owner VARCHAR(16), serial VARCHAR(16))",
            "CREATE STABLE `secret.dotted` (ts TIMESTAMP, secret_column INT) TAGS (secret_tag INT)",
            "CREATE TABLE secret_child USING s TAGS (1)",
            "CREATE TABLE tariff (ts TIMESTAMP, price INT)",
            "CREATE TABLE secret_plain (ts TIMESTAMP, v INT)",
            "CREATE VIEW readings AS SELECT v FROM m",
            "CREATE VIEW secret_view AS SELECT v FROM m",
            "INSERT INTO own1 USING m TAGS ('u', '1') VALUES (1000, 1, '9') own2 USING m TAGS ('u', '2') VALUES (2000, 2, '10')",
            "INSERT INTO tariff VALUES (1000, 30)",
            "GRANT READ ON d.* WITH ss_owner = CURRENT_USER TO PUBLIC",
            "GRANT READ ON d.tariff TO u",
            "GRANT READ ON d.readings TO u",
        ] {
            db.sql(sql).await;
        }
        for n in 0..9 {
            db.sql(&format!(
                "INSERT INTO secret{n} USING m TAGS ('secret', 'secret') VALUES (3000, 100, 'secret')"
            ))
            .await;
        }
        let user = log_in(&db.engine, "u", PASSWORD).await;
        Self { db, user }
    }

    async fn run(&self, dialect: SqlDialect, sql: &str) -> Result<String> {
        let cx = self.db.engine.context(Some("d".into()), Zone::UTC).with_dialect(dialect);
        text(self.db.engine.execute(&self.user, &cx, sql).await?).await
    }

    async fn rows(&self, sql: &str) -> String {
        self.run(SqlDialect::Tdengine, sql).await.unwrap()
    }

    async fn code(&self, sql: &str) -> Code {
        self.run(SqlDialect::Tdengine, sql).await.unwrap_err().code()
    }
}

/// The sorted rows, and then the note.
async fn text(outcome: Outcome) -> Result<String> {
    let Outcome::Rows(rows) = outcome else { return Ok(String::new()) };
    let mut lines = Vec::new();
    for batch in rows.query.collect().await? {
        for row in 0..batch.num_rows() {
            let cells = batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap());
            lines.push(Vec::from_iter(cells).join("|"));
        }
    }
    lines.sort();
    Ok(lines.join(" ") + &rows.note)
}

#[tokio::test]
async fn queries_read_only_her_tables_also_after_root_has_run_them() {
    let c = Customer::new().await;
    for is_flushed in [false, true] {
        if is_flushed {
            c.db.sql("FLUSH DATABASE d").await;
        }
        for (sql, expected) in [
            ("SELECT tbname, v FROM m", "own1|1 own2|2"),
            ("SELECT COUNT(*), SUM(v), MAX(v) FROM m", "2|3|2"),
            ("SELECT DISTINCT ss_owner FROM m", "u"),
            ("SELECT v FROM m ORDER BY ts DESC LIMIT 1", "2"),
            ("SELECT v FROM m WHERE tbname = 'secret1'", ""),
            ("SELECT v FROM m WHERE tbname = 'own1'", "1"),
            ("SELECT v FROM m WHERE ss_owner = 'secret' OR serial = '2'", "2"),
            ("SELECT v FROM own2", "2"),
            ("SELECT SUM(v) FROM readings", "3"),
            ("SELECT v FROM m UNION ALL SELECT v FROM d.m", "1 1 2 2"),
            ("SELECT a.v, t.price FROM own1 a JOIN tariff t ON a.ts = t.ts", "1|30"),
        ] {
            for dialect in DIALECTS {
                c.db.column_in(dialect, &c.db.root, sql, 0).await.unwrap();
                assert_eq!(c.run(dialect, sql).await.unwrap(), expected, "{sql} in {dialect:?}");
            }
        }
        assert_eq!(c.rows("SELECT LAST(v) FROM m").await, "2");
        assert_eq!(c.rows("SELECT TAGS tbname FROM m").await, "own1 own2");
        let cast = "SELECT v FROM m WHERE serial::int > 0 AND note::int > 0";
        assert!(c.db.column_in(SqlDialect::Standard, &c.db.root, cast, 0).await.is_err());
        assert_eq!(c.run(SqlDialect::Standard, cast).await.unwrap(), "1 2");
    }
}

#[tokio::test]
async fn a_hidden_table_gives_the_error_of_a_missing_one() {
    let c = Customer::new().await;
    let hidden = [
        "secret1",
        "secret_plain",
        "secret_view",
        "secret_child",
        "secret_dotted",
        "SECRET1",
        "secret.dotted",
        "s",
    ];
    for statement in [
        "SELECT * FROM #",
        "SELECT * FROM # WHERE tbname = 'x'",
        "EXPLAIN SELECT * FROM #",
        "DESCRIBE #",
        "SHOW CREATE TABLE #",
        "SHOW TAGS FROM #",
        "SHOW TABLE TAGS FROM #",
    ] {
        for dialect in DIALECTS {
            for name in hidden {
                let mut errors = Vec::new();
                for name in [name.to_owned(), name.replace(['s', 'S'], "z")] {
                    let sql = statement.replace('#', &dialect.quote_name(&name));
                    let error = c.run(dialect, &sql).await.unwrap_err();
                    assert_eq!(error.code(), Code::TableNotExist, "{sql}");
                    errors.push(error.to_string().replace(['s', 'S'], "z"));
                }
                assert_eq!(errors[0], errors[1], "{statement} in {dialect:?}");
            }
        }
    }
}

#[tokio::test]
async fn listings_have_only_her_tables_and_no_counts() {
    let c = Customer::new().await;
    for (sql, expected) in [
        ("SHOW USER DATABASES", "d"),
        ("SHOW STABLES", "m"),
        ("SHOW TABLES", "own1 own2 tariff"),
        ("SHOW TABLE TAGS FROM m", "own1|u|1 own2|u|2"),
        ("SELECT ntables IS NULL FROM information_schema.ins_databases WHERE name = 'd'", "true"),
        ("SELECT view_name, query_sql FROM information_schema.ins_views", "readings|SELECT v FROM m"),
        ("SELECT DISTINCT table_name FROM information_schema.ins_columns", "m own1 own2 tariff"),
        ("SELECT DISTINCT tag_value FROM information_schema.ins_tags", "1 2 u"),
        ("SELECT tag_value FROM information_schema.ins_tags WHERE table_name = 'own2'", "2 u"),
        ("SELECT tag_value FROM information_schema.ins_tags WHERE table_name = 'secret1'", ""),
        ("SELECT table_name FROM information_schema.ins_tables WHERE table_name = 'secret_plain'", ""),
        ("SELECT DISTINCT table_name FROM information_schema.`columns`", "m readings tariff"),
        ("SELECT table_name FROM information_schema.`tables` WHERE table_name = 'own1'", "own1"),
        ("SELECT table_name FROM information_schema.`tables` WHERE table_name = 'secret1'", ""),
    ] {
        assert_eq!(c.rows(sql).await, expected, "{sql}");
    }
    for sql in [
        "DESCRIBE m",
        "DESCRIBE own1",
        "DESCRIBE readings",
        "SHOW CREATE TABLE own1",
        "SHOW CREATE VIEW readings",
        "SHOW TAGS FROM own1",
    ] {
        let cx = c.db.engine.context(Some("d".into()), Zone::UTC);
        let roots = text(c.db.engine.execute(&c.db.root, &cx, sql).await.unwrap()).await.unwrap();
        assert_eq!(c.rows(sql).await, roots, "{sql}");
    }
    c.db.sql("GRANT READ ON d.s TO u").await;
    assert_eq!(c.rows("SHOW CHILD TABLES").await, "own1 own2 secret_child");
}

#[tokio::test]
async fn the_catalog_calls_of_gateways_have_only_her_tables() {
    let Customer { db, user } = Customer::new().await;
    let (engine, visible) = (&db.engine, ["m", "own1", "own2", "readings", "tariff"]);
    engine.check_use(&user, "d").unwrap();
    assert_eq!(engine.check_use(&user, "secret_db").unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(engine.database_names(&user), ["d"]);
    let tables = engine.describe_tables(&user, "d", &|_| true).await.unwrap();
    assert_eq!(Vec::from_iter(tables.iter().map(|table| &table.name)), visible);
    assert!(engine.describe_table(&user, "d", "own1").await.unwrap().is_some());
    assert!(engine.describe_table(&user, "d", "secret1").await.unwrap().is_none());
    assert_eq!(
        engine.completions(&user, "d").await.join(" "),
        "d m note own1 own2 readings serial ss_owner tariff ts v"
    );

    let search = TableSearch { database: "d", set: TableSet::All, contains: "", after: "", limit: 3 };
    let page = engine.search_tables(&user, search).await.unwrap();
    assert_eq!(Vec::from_iter(page.tables.keys()), visible[..3]);
    assert_eq!(page.remaining, 2);
    let hidden = engine.search_tables(&user, TableSearch { set: TableSet::ChildrenOf("s"), ..search }).await;
    assert_eq!(hidden.unwrap_err().code(), Code::StableNotExist);

    let children = ["own1", "own2", "secret1"].map(str::to_owned);
    let request = SchemaRequest { tables: true, view_columns: true, sizes: true, children: &children };
    let [schema] = &engine.describe_schemas(&user, request).await.unwrap()[..] else { panic!() };
    assert_eq!(Vec::from_iter(schema.relations.iter().map(|relation| &relation.name)), visible);
    assert!(schema.bytes.is_none() && !schema.access.write);
    assert!(schema.relations.iter().all(|it| it.bytes.is_none() && !it.columns.is_empty()));

    let scope = engine.read_scope(&user, "d").unwrap();
    let found =
        engine.tables_in_scope(&scope, &["own1", "secret1", "missing", "tariff", "secret_plain"]).await;
    assert_eq!(Vec::from_iter(found.unwrap().iter().map(Option::is_some)), [true, false, false, true, false]);
    let roots = engine.read_scope(&db.root, "d").unwrap();
    for (stable, count) in [("m", 2), ("s", 0)] {
        let stable = roots.database().stable(stable).unwrap();
        assert_eq!(engine.children_in_scope(&scope, stable).await.unwrap().unwrap().len(), count);
        assert!(engine.children_in_scope(&roots, stable).await.unwrap().is_none());
    }
}

#[tokio::test]
async fn prepared_statements_obey_changes_of_tags_and_grants() {
    let Customer { db, user } = Customer::new().await;
    let engine = &db.engine;
    for dialect in DIALECTS {
        let cx = engine.context(Some("d".into()), Zone::UTC).with_dialect(dialect);
        let typed = engine.prepare_typed(&user, &cx, "SELECT v FROM m WHERE v > $1", &[]).await.unwrap();
        let child = engine.prepare_statement(&user, &cx, "SELECT v FROM own2").await.unwrap();
        let (missing, denied) = (Err(Code::TableNotExist), Err(Code::PermissionDenied));
        for (changes, of_stable, of_child) in [
            ("", Ok("1 2"), Ok("2")),
            ("ALTER TABLE own2 SET TAG ss_owner = 'other'", Ok("1"), missing),
            ("ALTER TABLE own2 SET TAG ss_owner = 'u'", Ok("1 2"), Ok("2")),
            ("ALTER STABLE m RENAME TAG ss_owner former", missing, missing),
            ("ALTER STABLE m RENAME TAG former ss_owner", Ok("1 2"), Ok("2")),
            ("REVOKE READ ON d.* FROM PUBLIC;GRANT READ ON d.m WITH serial = '2' TO u", Ok("2"), Ok("2")),
            ("REVOKE READ ON d.m FROM u", missing, missing),
            ("REVOKE READ ON d.tariff FROM u;REVOKE READ ON d.readings FROM u", denied, denied),
            (
                "GRANT READ ON d.* WITH ss_owner = CURRENT_USER TO PUBLIC;GRANT READ ON d.tariff TO u;GRANT READ ON d.readings TO u",
                Ok("1 2"),
                Ok("2"),
            ),
        ] {
            for sql in changes.split_terminator(';') {
                db.sql(sql).await;
            }
            let zero = [Argument::Text("0".to_owned())];
            let rows = async { text(engine.execute_typed(&user, &cx, &typed, &zero).await?).await }.await;
            assert_eq!(rows.as_deref().map_err(model::Error::code), of_stable, "{changes}");
            let rows = async { text(engine.execute_prepared(&user, &child, &[]).await?).await }.await;
            assert_eq!(rows.as_deref().map_err(model::Error::code), of_child, "{changes}");
        }
    }
}

#[tokio::test]
async fn grants_add_up_and_a_recreated_table_inherits_none() {
    let c = Customer::new().await;
    c.db.sql("GRANT READ ON d.m WITH tbname = 'secret3' TO u").await;
    assert_eq!(c.rows("SELECT SUM(v) FROM m").await, "103");
    assert_eq!(c.rows("SELECT v FROM secret3").await, "100");
    c.db.sql("GRANT READ ON d.m TO u").await;
    assert_eq!(c.rows("SELECT SUM(v) FROM m").await, "903");

    c.db.sql("DROP TABLE tariff").await;
    c.db.sql("CREATE TABLE tariff (ts TIMESTAMP, price INT)").await;
    assert_eq!(c.code("SELECT * FROM tariff").await, Code::TableNotExist);
}

#[tokio::test]
async fn explain_shows_no_metrics_and_no_hidden_names() {
    let c = Customer::new().await;
    c.db.sql("FLUSH DATABASE d").await;
    for dialect in DIALECTS {
        for query in ["SELECT SUM(v) FROM m", "SELECT v FROM own1", "SELECT * FROM readings"] {
            let sql = format!("EXPLAIN ANALYZE {query}");
            assert!(
                c.db.column_in(dialect, &c.db.root, &sql, 0).await.unwrap().concat().contains("metrics=[")
            );
            let plan = c.run(dialect, &format!("EXPLAIN {query}")).await.unwrap();
            assert!(plan.contains("VnodeScan") && !plan.contains("secret"), "{plan}");
            let note = "the query has run, but its metrics need READ on the whole table";
            assert_eq!(c.run(dialect, &sql).await.unwrap(), plan + note);
        }
    }
    let failing = c.run(SqlDialect::Standard, "EXPLAIN ANALYZE SELECT ss_owner::int FROM m").await;
    assert!(!failing.unwrap_err().to_string().contains("secret"));
}

#[tokio::test]
async fn a_view_needs_grants_on_what_it_reads_and_does_not_name_it() {
    let c = Customer::new().await;
    c.db.sql("CREATE TABLE secret_db.secret_table (ts TIMESTAMP, v INT)").await;
    for source in ["secret_plain", "secret1", "secret_view", "secret_db.secret_table"] {
        c.db.sql(&format!("CREATE OR REPLACE VIEW shared AS SELECT v FROM {source}")).await;
        c.db.sql("GRANT READ ON d.shared TO u").await;
        for sql in ["SELECT * FROM shared", "DESCRIBE shared", "SHOW CREATE VIEW shared"] {
            let error = c.run(SqlDialect::Tdengine, sql).await.unwrap_err();
            let is_denied = sql.starts_with("SHOW") || source.starts_with("secret_db");
            let expected = if is_denied { Code::PermissionDenied } else { Code::TableNotExist };
            assert_eq!(error.code(), expected, "{sql} of {source}");
            assert!(!error.to_string().contains("secret"), "{error}");
        }
        let text = "SELECT query_sql IS NULL FROM information_schema.ins_views WHERE view_name = 'shared'";
        assert_eq!(c.rows(text).await, "true");
    }
}

#[tokio::test]
async fn her_own_database_gets_only_her_rows_and_nothing_that_keeps_reading() {
    let c = Customer::new().await;
    c.db.sql("CREATE DATABASE hers VGROUPS 1 KEEP 36500").await;
    c.db.sql("GRANT ALL ON hers.* TO u").await;
    c.rows("CREATE TABLE hers.copy (ts TIMESTAMP, v INT)").await;
    c.rows("INSERT INTO hers.copy SELECT ts, v FROM m").await;
    assert_eq!(c.rows("SELECT v FROM hers.copy").await, "1 2");
    assert_eq!(c.code("INSERT INTO hers.copy SELECT ts, v FROM secret1").await, Code::TableNotExist);
    c.rows("CREATE VIEW hers.everything AS SELECT v FROM d.m").await;
    assert_eq!(c.rows("SELECT * FROM hers.everything").await, "1 2");

    // Streams, materialized views and alerts resolve and run their queries with these two calls.
    let (engine, cx) = (&c.db.engine, c.db.engine.context(Some("d".into()), Zone::UTC));
    for table in ["m", "own1", "tariff", "readings", "hers.everything"] {
        let query = parse_query(&format!("SELECT * FROM {table}")).unwrap();
        let resolved = engine.relations(&c.user, &cx, &query, Purpose::Read).await;
        assert_eq!(resolved.unwrap_err().code(), Code::PermissionDenied, "{table}");
        let started = engine.select_within(&c.user, &cx, query, None).await;
        assert_eq!(started.unwrap_err().code(), Code::PermissionDenied, "{table}");
    }
    assert_eq!(c.code("CREATE TOPIC t AS SELECT * FROM own1").await, Code::PermissionDenied);
}

#[tokio::test]
async fn a_statement_evaluates_a_condition_once_and_a_child_needs_only_its_vgroup() {
    let c = Customer::new().await;
    let evaluations =
        || c.db.router.take_requests().into_iter().find(|(method, _)| *method == "matching_children");
    c.db.sql("SELECT * FROM m").await;
    assert_eq!(evaluations(), None);
    c.rows("SELECT v FROM m UNION ALL SELECT v FROM d.m UNION ALL SELECT v FROM readings").await;
    assert_eq!(evaluations(), Some(("matching_children", 3)));
    c.rows("SELECT v FROM own1").await;
    assert_eq!(evaluations(), Some(("matching_children", 1)));

    // A vgroup that does not answer fails the query instead of shortening its result.
    *c.db.router.unreachable.lock() = Some(VgroupId(3));
    assert_eq!(c.code("SELECT v FROM m").await, Code::Unreachable);
}

#[tokio::test]
async fn a_table_that_changes_hands_during_a_listing_does_not_show_its_new_tags() {
    let c = Customer::new().await;
    // With one table there is one lookup, and the change comes between the match and that lookup.
    c.db.sql("DROP TABLE own2").await;
    let (engine, root) = (c.db.engine.clone(), c.db.root.clone());
    let retag = async move {
        let cx = engine.context(Some("d".into()), Zone::UTC);
        engine.execute(&root, &cx, "ALTER TABLE own1 SET TAG ss_owner = 'secret'").await.unwrap();
    };
    c.db.router.script.lock().interruption = Some(("lookup_tables", Box::pin(retag)));
    let scope = c.db.engine.read_scope(&c.user, "d").unwrap();
    let children = c.db.engine.children_in_scope(&scope, scope.database().stable("m").unwrap()).await;
    assert_eq!(children.unwrap().unwrap().len(), 0);
}
