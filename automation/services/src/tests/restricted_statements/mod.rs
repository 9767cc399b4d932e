//! Every statement and system table is filtered, refused or harmless for a user who has only grants on tables.
//!
//! Her answers are compared with those of root and of a stranger, who has no privilege. Every name and value that she
//! must not learn contains [`MARKER`].

mod classes;

use std::collections::BTreeSet;
use std::net::TcpListener;

use arrow::util::display::array_value_to_string;
use engine::{Outcome, Session};
use model::{Code, ErrorKind, Result, Zone};
use query::parser;

use self::classes::{Class, SYSTEM_TABLES, examples, variant_of};
use super::alert_runs::await_rows;
use super::source_statements::start_executor;
use super::{Fixture, PASSWORD, log_in};
use crate::AlertSupervisor;

const MARKER: &str = "secret";

const SETUP: &[&str] = &[
    "CREATE DATABASE secret_db VGROUPS 1",
    "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (ss_owner VARCHAR(16))",
    "CREATE STABLE secret_stable (ts TIMESTAMP, secret_column INT) TAGS (secret_tag INT)",
    "CREATE TABLE secret_plain (ts TIMESTAMP, v INT)",
    "CREATE VIEW readings AS SELECT v FROM m",
    "CREATE VIEW secret_view AS SELECT v FROM m",
    "CREATE TOPIC secret_topic AS SELECT v FROM m",
    "CREATE ALERT high ON m WHEN v > 0",
    "CREATE ALERT secret_alert ON m WHEN v < 0",
    "INSERT INTO own USING m TAGS ('u') VALUES (NOW, 1) secret_meter USING m TAGS ('secret') VALUES (NOW, 2)",
    "CREATE STREAM secret_stream INTO secret_sums AS SELECT _wstart, SUM(v) FROM m PARTITION BY tbname INTERVAL(1h)",
    "CREATE MATERIALIZED VIEW secret_hourly WITH (timescaledb.continuous) AS \
     SELECT time_bucket('1 hour', ts) AS ts, sum(v) AS total FROM m GROUP BY 1 WITH NO DATA",
    "CREATE INTEGRATION secret_hook TYPE HTTP FROM TOPIC secret_topic DISABLED \
     WITH ('restEndpointUrl' = 'http://127.0.0.1:{port}')",
    "CREATE SOURCE secret_source TYPE MQTT DISABLED WITH ('host' = '127.0.0.1', 'port' = {port}, 'filters' = 'a') \
     INTO DATABASE d FORMAT LINE",
    "CREATE MQTT DEVICE 'secret_device' INTO d.secret_stable",
    "CREATE MQTT MAPPING secret_mapping FOR 'secret/+' INTO d.secret_stable TABLE 't_${topic[1]}' COLUMNS (*)",
    "GRANT MQTT PUBLISH 'secret' TO DEVICE secret_device",
    "CREATE KAFKA MAPPING secret_records INTO d.secret_stable TABLE 't_${key}' COLUMNS (*)",
    "CREATE QUEUE secret_queue",
    "CREATE TOKEN secret_token FROM USER root",
    "CREATE DASHBOARD board AS '{\"panels\": []}'",
    "GRANT READ ON d.m WITH ss_owner = CURRENT_USER TO u",
    "GRANT READ ON d.readings TO u",
];

/// The rows and the note of a statement, or its error.
#[derive(Debug)]
struct Answer {
    code: Option<Code>,
    lines: Vec<String>,
    note: String,
}

impl Answer {
    /// What two users have in common if the same rules apply to them. Names, times and ids differ.
    fn shape(&self) -> (Option<Code>, usize) {
        (self.code, self.lines.len())
    }

    fn is_refusal(&self) -> bool {
        // KILL says that a query or compaction of others is not running.
        self.code == Some(Code::InvalidParameters)
            || self.code.is_some_and(|code| matches!(code.kind(), ErrorKind::Denied | ErrorKind::NotFound))
    }

    /// Whether it has a hidden word that `sql` has not.
    fn reveals_more_than(&self, sql: &str) -> bool {
        let words = |text: &str| {
            let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
            BTreeSet::from_iter(words.filter(|word| word.contains(MARKER)).map(str::to_owned))
        };
        self.lines.iter().chain([&self.note]).any(|line| !words(line).is_subset(&words(sql)))
    }
}

struct Users {
    fixture: Fixture,
    restricted: Session,
    stranger: Session,
    /// Every address in a statement is this one.
    _listener: TcpListener,
    /// The placeholders of the examples.
    values: Vec<(&'static str, String)>,
}

impl Users {
    async fn new() -> Self {
        let fixture = Fixture::new().await;
        start_executor(&fixture);
        fixture.sql(&format!("CREATE USER w PASS '{PASSWORD}'")).await;
        let restricted = log_in(&fixture.engine, "u", PASSWORD).await;
        let stranger = log_in(&fixture.engine, "w", PASSWORD).await;
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let values = vec![("{port}", listener.local_addr().unwrap().port().to_string())];
        let mut users = Self { fixture, restricted, stranger, _listener: listener, values };
        for sql in SETUP {
            let answer = users.answer(&users.fixture.root, sql).await;
            assert_eq!(answer.code, None, "{sql}: {}", answer.note);
        }
        let mut supervisor = AlertSupervisor::start(&users.fixture.services.rules);
        let originators = "SELECT DISTINCT originator FROM _executor.alarms ORDER BY originator";
        await_rows(&users.fixture, originators, "own secret_meter").await;
        supervisor.stop().await;
        for (placeholder, sql) in [
            ("{alarm}", "SELECT id FROM _executor.alarms WHERE originator = 'own'"),
            ("{hook}", "SHOW CREATE INTEGRATION secret_hook AS JSON"),
            ("{source}", "SHOW CREATE SOURCE secret_source AS JSON"),
        ] {
            users.values.push((placeholder, users.fixture.sql(sql).await.remove(0)));
        }
        users
    }

    fn text(&self, example: &str) -> String {
        self.values
            .iter()
            .fold(example.to_owned(), |sql, (placeholder, value)| sql.replace(placeholder, value))
    }

    async fn answer(&self, session: &Session, example: &str) -> Answer {
        let answer = self.run(session, &self.text(example)).await;
        answer.unwrap_or_else(|error| Answer {
            code: Some(error.code()),
            lines: Vec::new(),
            note: error.to_string(),
        })
    }

    async fn run(&self, session: &Session, sql: &str) -> Result<Answer> {
        let engine = &self.fixture.engine;
        let (mut lines, cx) = (Vec::new(), engine.context(Some("d".into()), Zone::UTC));
        let note = match engine.execute(session, &cx, sql).await? {
            Outcome::Rows(rows) => {
                for batch in rows.query.collect().await? {
                    for row in 0..batch.num_rows() {
                        let cells =
                            batch.columns().iter().map(|cells| array_value_to_string(cells, row).unwrap());
                        lines.push(Vec::from_iter(cells).join(" "));
                    }
                }
                rows.note
            }
            Outcome::Noted(note) | Outcome::Warned { note, .. } => note,
            _ => String::new(),
        };
        Ok(Answer { code: None, lines, note })
    }

    /// Says how the answers to `examples` contradict their class.
    async fn violations(&self, class: Class, examples: &[&str]) -> Vec<String> {
        let (mut violations, mut shows, mut hides) = (Vec::new(), false, false);
        for sql in examples {
            let hers = self.answer(&self.restricted, sql).await;
            let strangers = self.answer(&self.stranger, sql).await;
            let is_as_stranger = hers.shape() == strangers.shape();
            let holds = match class {
                Class::Filtered => {
                    let roots = self.answer(&self.fixture.root, sql).await;
                    shows |= hers.code.is_none() && !is_as_stranger;
                    hides |= roots.code.is_none() && (hers.code, &hers.lines) != (None, &roots.lines);
                    hers.code.is_none() || hers.is_refusal()
                }
                Class::Refused => is_as_stranger && hers.is_refusal(),
                Class::Empty => hers.shape() == (None, 0),
                Class::Harmless => is_as_stranger && hers.code.is_none(),
            };
            if !holds || hers.reveals_more_than(&self.text(sql)) {
                violations
                    .push(format!("{sql} is not {class:?}: she gets {hers:?}, a stranger {strangers:?}"));
            }
        }
        if class == Class::Filtered && !(shows && hides) {
            violations
                .push(format!("{examples:?} must show her something ({shows}) and hide something ({hides})"));
        }
        violations
    }
}

#[tokio::test]
async fn every_statement_does_what_its_class_says() {
    let (users, mut violations) = (Users::new().await, Vec::new());
    for (variant, class, examples) in examples() {
        for example in examples {
            let parsed = parser::parse(&users.text(example)).map(|statement| variant_of(&statement));
            if parsed.as_ref().ok() != Some(&variant) {
                violations.push(format!("{example} is not {variant}: {parsed:?}"));
            }
        }
        violations.extend(users.violations(class, examples).await);
    }
    // INSERT has its own parser.
    let inserts = [
        "INSERT INTO own VALUES (NOW, 1)",
        "INSERT INTO fresh USING m TAGS ('u') VALUES (NOW, 1)",
        "INSERT INTO own SELECT ts, v FROM m",
    ];
    violations.extend(users.violations(Class::Refused, &inserts).await);
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[tokio::test]
async fn every_system_table_does_what_its_class_says() {
    let (users, mut violations) = (Users::new().await, Vec::new());
    // SHOW TABLES leaves out those of the SQL standard.
    let mut tables =
        Vec::from(["schemata", "tables", "columns"].map(|table| ("information_schema", table.to_owned())));
    for database in ["information_schema", "performance_schema"] {
        let names = users.fixture.sql(&format!("SHOW {database}.TABLES")).await;
        tables.extend(names.into_iter().map(|table| (database, table)));
    }
    let classified = SYSTEM_TABLES.iter().flat_map(|(_, names)| names.split_whitespace());
    assert_eq!(
        BTreeSet::from_iter(tables.iter().map(|(_, table)| table.as_str())),
        BTreeSet::from_iter(classified),
        "each system table needs a class"
    );
    for (database, table) in &tables {
        let has_table = |names: &str| names.split_whitespace().any(|name| name == table);
        let (class, _) = SYSTEM_TABLES.iter().find(|(_, names)| has_table(names)).unwrap();
        violations.extend(users.violations(*class, &[&format!("SELECT * FROM {database}.`{table}`")]).await);
    }
    let internal = ["SELECT * FROM _executor.alarms", "DESCRIBE _executor.alarms"];
    violations.extend(users.violations(Class::Refused, &internal).await);
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[tokio::test]
async fn a_database_of_her_own_lets_no_service_read_her_tables() {
    let users = Users::new().await;
    users.fixture.sql("CREATE DATABASE hers VGROUPS 1").await;
    users.fixture.sql("GRANT ALL ON hers.* TO u").await;
    users.fixture.sql("CREATE STABLE hers.m (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    for statement in [
        "CREATE STREAM fresh INTO hers.sums AS SELECT _wstart, SUM(v) FROM # INTERVAL(1h)",
        "CREATE MATERIALIZED VIEW hers.hourly AS \
         SELECT time_bucket('1 hour', ts) AS ts, sum(v) AS total FROM # GROUP BY 1 WITH NO DATA",
        "CREATE ALERT fresh EVERY 1m AS SELECT COUNT(*) AS n FROM (SELECT v FROM hers.m UNION ALL SELECT v FROM #)",
    ] {
        for (source, expected) in [("d.m", Some(Code::PermissionDenied)), ("hers.m", None)] {
            let answer = users.answer(&users.restricted, &statement.replace('#', source)).await;
            assert_eq!(answer.code, expected, "{statement} on {source}: {}", answer.note);
        }
    }
}
