//! Names with any characters, and the largest tables.

use model::limits::{NAME_BYTES_MAX, ROW_BYTES_MAX, TAG_BYTES_MAX, TAGS_MAX};
use model::{Code, SqlDialect, Zone, quote_name, quote_text};

use super::Fixture;
use super::consumer::{consumer, receive};
use crate::Outcome;

/// Statements and the first column of their results. `$S` is a super table, `$T` its child, `$C` its column and `$G`
/// its tag. `$t` is the child's name as a string.
#[rustfmt::skip]
const DIALECT: &[(&str, &str)] = &[
    ("CREATE STABLE $S (ts TIMESTAMP, x INT) TAGS (y INT, z INT)", ""),
    ("ALTER STABLE d.$S ADD COLUMN $C INT", ""),
    ("ALTER STABLE $S RENAME TAG z $G", ""),
    ("CREATE TABLE d.$T USING d.$S ($G) TAGS (6)", ""),
    ("ALTER TABLE $T SET TAG $G = 7", ""),
    ("INSERT INTO d.$T USING $S ($G) TAGS (7) (ts, $C) VALUES (1000, 1)", ""),
    ("INSERT INTO $S (tbname, ts, $C) VALUES ($t, 2000, 2) other USING $S TAGS (0, 8) VALUES (1000, 0, 4)", ""),
    ("INSERT INTO $S (tbname, ts, $C) SELECT tbname, ts + 1s, $C + 1 FROM $T WHERE $C = 2", ""),
    ("SELECT $C FROM d.$T", "1 2 3"),
    ("SELECT $S.$C FROM $S WHERE $S.$G = 7 AND tbname = $t AND $C > 1 ORDER BY $C", "2 3"),
    ("SELECT SUM($C) AS $C FROM $S GROUP BY $G HAVING MAX($G) > 0 ORDER BY $G", "6 4"),
    ("SELECT $S.$C FROM (SELECT LAST($C) AS $C FROM $T) AS $S", "3"),
    ("SELECT MAX($C) FROM $S WHERE $G = 7 PARTITION BY $G INTERVAL(2s)", "1 3"),
    ("SELECT b.$C FROM $T JOIN other b ON $T.ts = b.ts WHERE $T.$C = 1", "4"),
    ("SELECT TAGS $G FROM $S ORDER BY $G", "7 8"),
    ("CREATE VIEW seen AS SELECT $C FROM $S WHERE $G = 8", ""),
    ("SELECT $C FROM seen", "4"),
];

#[rustfmt::skip]
const STANDARD: &[(&str, &str)] = &[
    ("SELECT $S.$C FROM d.$S WHERE d.$S.$G = 7 AND $C > 1 ORDER BY $C", "2 3"),
    ("SELECT count(DISTINCT $C) AS $C FROM $S GROUP BY $G ORDER BY $G", "3 1"),
    ("WITH $S AS (SELECT * FROM d.$S) SELECT DISTINCT ON ($G) $C FROM $S ORDER BY $G, $C", "1 4"),
    ("SELECT sum($T.$C) OVER (ORDER BY ts) FROM $T JOIN other USING (ts)", "1"),
    ("SELECT $C FROM $S WHERE $C IN (SELECT $C + 1 FROM $T) EXCEPT SELECT $C FROM $T", "4"),
    ("INSERT INTO $T (ts, $C) VALUES (4000, 5)", ""),
];

/// The names of the super table, the child, the column and the tag.
struct Names<'a>([&'a str; 4]);

impl Names<'_> {
    fn fill(&self, template: &str, dialect: SqlDialect) -> String {
        let mut parts = template.split('$');
        let start = parts.next().unwrap().to_owned();
        parts.fold(start, |sql, part| {
            let (letter, rest) = part.split_at(1);
            let name = "STCG".find(letter).map(|at| dialect.quote_name(self.0[at]));
            sql + &name.unwrap_or_else(|| quote_text(self.0[1])) + rest
        })
    }

    async fn column(&self, db: &Fixture, template: &str, index: usize) -> Vec<String> {
        let sql = self.fill(template, SqlDialect::Tdengine);
        db.column(&db.root, &sql, index).await.expect(&sql)
    }

    async fn check(&self, db: &Fixture) {
        for (dialect, cases) in [(SqlDialect::Tdengine, DIALECT), (SqlDialect::Standard, STANDARD)] {
            for (template, expected) in cases {
                let sql = self.fill(template, dialect);
                let found = db.column_in(dialect, &db.root, &sql, 0).await.expect(&sql);
                assert_eq!(found.join(" "), *expected, "{sql}");
            }
        }
        let [stable, child, column, tag] = self.0;
        assert_eq!(self.column(db, "DESCRIBE $S", 0).await, ["ts", "x", column, "y", tag]);
        assert!(db.sql("SHOW STABLES").await.contains(&stable.to_owned()));
        assert!(db.sql("SHOW TABLES").await.contains(&child.to_owned()));
        for (sql, index) in [("SHOW TABLE TAGS FROM $S", 2), ("SHOW TABLE TAGS $G FROM $S", 0)] {
            let mut tags = self.column(db, sql, index).await;
            tags.sort();
            assert_eq!(tags, ["7", "8"], "{sql}");
        }

        self.column(db, "CREATE TOPIC p AS SELECT $C FROM $S WHERE $G = 7", 0).await;
        let reader = consumer(db, &db.root);
        reader.subscribe(["p"]).await.unwrap();
        assert_eq!(receive(&reader, 4).await, [1, 2, 3, 5]);
        reader.close().await.unwrap();
        self.column(db, "DELETE FROM $S WHERE $G = 7", 0).await;
        assert_eq!(self.column(db, "SELECT $C FROM $S", 0).await, ["4"]);

        let mut definitions = self.column(db, "SHOW CREATE STABLE $S", 1).await;
        definitions.extend(self.column(db, "SHOW CREATE TABLE $T", 1).await);
        for sql in ["DROP TOPIC FORCE p", "DROP VIEW seen", "DROP TABLE $T", "DROP STABLE $S"] {
            self.column(db, sql, 0).await;
        }
        for sql in definitions {
            db.sql(&sql).await;
        }
        assert_eq!(self.column(db, "SELECT TAGS $G FROM $T", 0).await, ["7"]);
        self.column(db, "DROP STABLE $S", 0).await;
    }
}

#[tokio::test]
async fn every_name_works_in_quotes() {
    let db = Fixture::new().await;
    let longest = "é".repeat(NAME_BYTES_MAX / 2);
    let names = ["a.b", "A b::tag", "`.\"'\\", "\n\0;--?", "select", "_wstart", "#tbname", "*", &longest];
    for pair in names.iter().zip(names.iter().cycle().skip(1)) {
        let (first, second) = (*pair.0, *pair.1);
        Names([first, second, first, second]).check(&db).await;
    }
}

#[tokio::test]
async fn a_tag_named_tbname_is_listed_beside_the_table() {
    let db = Fixture::new().await;
    db.sql("ALTER STABLE s RENAME TAG k `tbname`").await;
    db.sql("CREATE TABLE a USING s TAGS (7)").await;
    for (sql, index, expected) in [("", 0, "a"), ("", 1, "7"), ("tbname", 0, "a"), ("`tbname`", 0, "7")] {
        let sql = format!("SHOW TABLE TAGS {sql} FROM s");
        assert_eq!(db.column(&db.root, &sql, index).await.unwrap(), [expected], "{sql}");
    }
}

#[tokio::test]
async fn long_names_stay_apart_in_the_names_of_results() {
    let db = Fixture::new().await;
    let [a, b] = ["a", "b"].map(|end| "n".repeat(70) + end);
    db.sql(&format!("CREATE TABLE n (ts TIMESTAMP, {a} INT, {b} INT)")).await;
    let cx = db.engine.context(Some("d".into()), Zone::UTC);
    let outcome = db.engine.execute(&db.root, &cx, &format!("SELECT LAST(*), MAX({a}) FROM n")).await;
    let Ok(Outcome::Rows(rows)) = outcome else { panic!("{outcome:?}") };
    let names = Vec::from_iter(rows.query.columns.iter().skip(1).map(|column| column.name.clone()));
    assert_eq!(names, [format!("last({a})"), format!("last({b})"), format!("max({a})")]);
}

#[tokio::test]
async fn a_read_finds_the_only_super_table_with_dots_for_underscores() {
    let db = Fixture::new().await;
    let create = async |name: &str, value: i32| {
        let (name, child) = (quote_name(name), format!("t{value}"));
        db.sql(&format!("CREATE STABLE {name} (ts TIMESTAMP, v INT) TAGS (k INT)")).await;
        db.sql(&format!("INSERT INTO {child} USING {name} TAGS (1) VALUES (1, {value})")).await;
    };
    create("a.b_c", 1).await;
    assert_eq!(db.sql("SELECT a_b_c.v FROM a_b_c").await, ["1"]);
    assert_eq!(db.column_in(SqlDialect::Standard, &db.root, "SELECT v FROM a_b_c", 0).await.unwrap(), ["1"]);
    assert_eq!(db.sql("DESCRIBE a_b_c").await, ["ts", "v", "k"]);
    assert_eq!(db.sql("SHOW CREATE STABLE a_b_c").await, ["a.b_c"]);
    assert_eq!(db.sql("SHOW TABLE TAGS FROM a_b_c").await, ["t1"]);
    db.sql("CREATE TOPIC p AS STABLE a_b_c").await;
    for sql in ["DELETE FROM a_b_c", "DROP STABLE a_b_c", "ALTER STABLE a_b_c ADD TAG g INT"] {
        assert_eq!(db.try_sql(&db.root, sql).await.unwrap_err().help(), "did you mean `a.b_c`?", "{sql}");
    }

    db.sql("CREATE VIEW a_b_c AS SELECT 11 FROM t1").await;
    assert_eq!(db.sql("SELECT * FROM a_b_c").await, ["11"]);
    db.sql("DROP VIEW a_b_c").await;
    create("a_b.c", 2).await;
    let error = db.try_sql(&db.root, "SELECT v FROM a_b_c").await.unwrap_err();
    assert_eq!((error.code(), error.help()), (Code::TableNotExist, "did you mean `a.b_c` or `a_b.c`?"));
    create("a_b_c", 3).await;
    assert_eq!(db.sql("SELECT v FROM a_b_c").await, ["3"]);
}

#[tokio::test]
async fn limits_count_values_and_not_declared_lengths() {
    let db = Fixture::new().await;
    db.sql("ALTER ALL DNODES 'maxSQLLength' '2097152'").await;
    let list = |count: usize, item: &str| {
        Vec::from_iter((0..count).map(|n| item.replace('#', &n.to_string()))).join(",")
    };
    let (columns, tags) = (list(20, "c# VARCHAR(65517)"), list(TAGS_MAX, "g# NCHAR(16379)"));
    db.sql(&format!("CREATE STABLE w (ts TIMESTAMP, {columns}) TAGS ({tags})")).await;
    let refusal = async |sql: &str| db.try_sql(&db.root, sql).await.unwrap_err().code();
    assert_eq!(refusal("ALTER STABLE w ADD TAG more INT").await, Code::TagCount);

    // `count` equal values with `bytes` in all.
    let values = |count: usize, bytes: usize| list(count, &format!("'{}'", "x".repeat(bytes / count)));
    let insert = |table: &str, tag_bytes: usize, row_bytes: usize| {
        let (tags, row) = (values(TAGS_MAX, tag_bytes), values(20, row_bytes));
        format!(
            "INSERT INTO first USING s TAGS (1) VALUES (1, 1) {table} USING w TAGS ({tags}) VALUES (1, {row})"
        )
    };
    assert_eq!(refusal(&insert("a", TAG_BYTES_MAX + TAGS_MAX, 20)).await, Code::TagsTooLong);
    assert_eq!(refusal(&insert("a", TAG_BYTES_MAX, ROW_BYTES_MAX + 20)).await, Code::RowTooLong);
    assert_eq!(db.sql("SHOW TABLES").await, [""; 0], "a refused statement writes nothing");
    db.sql(&insert("a", TAG_BYTES_MAX, ROW_BYTES_MAX - 8)).await;
    assert_eq!(db.sql("SELECT LENGTH(c19) + CHAR_LENGTH(g1023) FROM w").await, ["52492.0"]);
    let longer = format!("ALTER TABLE a SET TAG g0 = '{}'", "x".repeat(65));
    assert_eq!(refusal(&longer).await, Code::TagsTooLong);

    db.sql(&format!("CREATE TABLE b USING w (g1023) TAGS ('{}')", "🌊".repeat(5_000))).await;
    assert_eq!(db.sql("SELECT TAGS CHAR_LENGTH(g1023) FROM b").await, ["5000"]);
}
