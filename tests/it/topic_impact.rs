//! A statement that harms topics or groups, or is refused because of them, names them all.

use client::{Connection, ConnectionSettings, Consumer};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::{PATIENCE, Server, connect, consumer, query, seeds, wait_for};

const PASSWORD: &str = "A-better-1";

fn start() -> Server {
    let server = Server::start();
    server.sql(&format!(
        "CREATE DATABASE d VGROUPS 2; CREATE STABLE d.t (ts TIMESTAMP, v INT, w INT) TAGS (site INT, bay INT);
         CREATE TABLE d.c USING d.t TAGS (1, 1); CREATE TABLE d.n (ts TIMESTAMP, v INT, w INT);
         CREATE TOPIC alarms AS SELECT ts, v FROM d.t WHERE bay = 1;
         CREATE TOPIC bays AS STABLE d.t WHERE bay = 1; CREATE TOPIC whole AS STABLE d.t;
         CREATE TOPIC of_child AS SELECT ts, w FROM d.c; CREATE TOPIC of_normal AS SELECT * FROM d.n;
         CREATE USER ann PASS '{PASSWORD}'; GRANT WRITE ON d.* TO ann; GRANT SUBSCRIBE ON whole TO ann"
    ));
    server
}

fn notes(server: &Server, sql: &str) -> String {
    let output = server.run("sql", &["-s", sql]);
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{sql}: {stderr}");
    stderr
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

async fn ann(server: &Server) -> Connection {
    let mut settings = ConnectionSettings::new(server.address());
    settings.user = "ann".into();
    settings.password = PASSWORD.into();
    Connection::open(settings).await.unwrap()
}

async fn member(connection: &Connection, group: &str, topics: &[&str]) -> Consumer {
    let member = consumer(connection, group, &[("auto.offset.reset", "earliest")]);
    member.subscribe(topics.iter().copied()).await.unwrap();
    member
}

#[test]
fn dropping_a_tag_column_or_table_names_the_topics_that_read_it() {
    let server = start();
    for (sql, topics) in [
        ("ALTER STABLE d.t DROP TAG bay", &["alarms", "bays"][..]),
        ("ALTER STABLE d.t ADD TAG bay INT; ALTER STABLE d.t DROP TAG bay", &[]),
        ("ALTER STABLE d.t DROP COLUMN w", &["of_child"]),
        ("ALTER TABLE d.n DROP COLUMN w", &["of_normal"]),
        ("DROP TABLE d.c, d.n", &["of_child", "of_normal"]),
        ("DROP TOPIC bays; DROP TOPIC whole; DROP STABLE d.t", &["alarms"]),
    ] {
        let notes = notes(&server, sql);
        let named: Vec<_> =
            notes.lines().filter_map(|line| line.strip_prefix("note: topic ")?.split(':').next()).collect();
        assert_eq!(named, topics, "{sql}: {notes}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renaming_or_dropping_a_tag_names_the_mappings_that_write_it() {
    let server = start();
    server.sql(
        "CREATE KAFKA MAPPING k INTO d.t TABLE 'k_${key}' TAGS (bay = '${key}') COLUMNS (*);
         CREATE KAFKA MAPPING other INTO d.u TABLE 'u_${key}' TAGS (bay = '${key}') COLUMNS (*);
         CREATE MQTT MAPPING m FOR 'a/+' INTO d.t TABLE 'm_${topic[1]}' TAGS (bay = '${topic[1]}') COLUMNS (*)",
    );
    let named = "mappings still write the tag bay: k (Kafka), m (MQTT);";
    assert_has(&notes(&server, "ALTER STABLE d.t RENAME TAG bay dock"), named);
    assert!(!notes(&server, "ALTER STABLE d.t RENAME TAG dock bay").contains("mappings"));
    let dropped = notes(&server, "ALTER STABLE d.t DROP TAG bay");
    assert_has(&dropped, named);
    assert_has(&dropped, "topic alarms: bay was dropped and keeps its last value");
    server.sql("ALTER STABLE d.t ADD TAG bay INT");
    let ann = ann(&server).await;
    let result = ann.sql("ALTER STABLE d.t DROP TAG bay").await.unwrap();
    assert_has(&result.summary().unwrap().note, "the tag bay: 2 not visible to you;");
}

#[tokio::test(flavor = "multi_thread")]
async fn renaming_or_dropping_a_tag_names_the_sources_that_write_it() {
    let server = start();
    // The sources are disabled, so they connect to nothing.
    for (name, stable, tag) in [("src", "t", "bay"), ("other_tag", "t", "site"), ("other_table", "u", "bay")]
    {
        server.sql(&format!(
            "CREATE SOURCE {name} TYPE KAFKA DISABLED WITH ('bootstrapServers' = '127.0.0.1:1', 'topics' = 't') \
             INTO d.{stable} TABLE 's_$[id]' TAGS ({tag} = '$[id]') COLUMNS (*)"
        ));
    }
    let renamed = notes(&server, "ALTER STABLE d.t RENAME TAG bay dock");
    assert_has(&renamed, "sources still write the tag bay: src;");
    assert!(!renamed.contains("mappings"), "{renamed}");
    assert!(!notes(&server, "ALTER STABLE d.t RENAME TAG dock bay").contains("sources"));
    let ann = ann(&server).await;
    let result = ann.sql("ALTER STABLE d.t DROP TAG bay").await.unwrap();
    assert_has(&result.summary().unwrap().note, "sources still write the tag bay: 1 not visible to you;");
}

#[tokio::test(flavor = "multi_thread")]
async fn renaming_or_dropping_a_tag_names_the_devices_that_write_it() {
    let server = start();
    server.sql("CREATE MQTT DEVICE 'a' INTO d.u TAGS (bay = '1'); CREATE MQTT DEVICE 'b' INTO d.t");
    for n in 10..22 {
        server.sql(&format!("CREATE MQTT DEVICE 'p{n}' INTO d.t TAGS (bay = '1')"));
    }
    let renamed = notes(&server, "ALTER STABLE d.t RENAME TAG bay dock");
    assert_has(&renamed, "MQTT devices still write the tag bay: p10, p11,");
    assert_has(&renamed, "p19, 2 more in SHOW MQTT DEVICES;");
    assert!(!notes(&server, "ALTER STABLE d.t RENAME TAG dock bay").contains("devices"));
    let ann = ann(&server).await;
    let result = ann.sql("ALTER STABLE d.t DROP TAG bay").await.unwrap();
    assert_has(&result.summary().unwrap().note, "devices still write the tag bay: 12 not visible to you;");
}

/// A mapping, source or device. It keeps the name of its tag when the tag is renamed.
struct TagWriter {
    name: String,
    table: String,
    tag: &'static str,
    drop_sql: String,
}

impl TagWriter {
    /// A source is disabled, so it connects to nothing.
    async fn create(root: &Connection, kind: u8, name: String, table: String, tag: &'static str) -> Self {
        let target = format!("INTO d.{table} TABLE 'x_$[id]' TAGS ({tag} = '$[id]') COLUMNS (*)");
        let source = "TYPE KAFKA DISABLED WITH ('bootstrapServers' = '127.0.0.1:1', 'topics' = 't')";
        let (object, rest) = match kind {
            0 => (format!("KAFKA MAPPING {name}"), target),
            1 => (format!("MQTT MAPPING {name}"), format!("FOR '{name}/+' {target}")),
            2 => (format!("SOURCE {name}"), format!("{source} {target}")),
            _ => (format!("MQTT DEVICE '{name}'"), format!("INTO d.{table} TAGS ({tag} = '1')")),
        };
        logged_note(root, &format!("CREATE {object} {rest}")).await;
        Self { name, table, tag, drop_sql: format!("DROP {object}") }
    }
}

/// Prints a statement, runs it and returns its note.
async fn logged_note(connection: &Connection, sql: &str) -> String {
    eprintln!("{sql}");
    let result = connection.sql(sql).await.unwrap();
    result.summary().map(|summary| summary.note.clone()).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn in_random_histories_a_tag_change_names_exactly_the_writers_of_the_tag() {
    const TAGS: [&str; 3] = ["a", "b", "c"];
    /// A note names no more devices than this.
    const WRITERS_MAX: usize = 10;
    let server = Server::start();
    let root = connect(&server).await;
    query(&root, "CREATE DATABASE d VGROUPS 1").await;
    for seed in seeds(1) {
        eprintln!("SEED={seed}");
        let (mut rng, mut writers) = (StdRng::seed_from_u64(seed), Vec::<TagWriter>::new());
        let mut tables = ["t", "u"].map(|prefix| (format!("{prefix}{seed}"), vec!["a", "b"]));
        for (table, _) in &tables {
            let sql = format!("CREATE STABLE d.{table} (ts TIMESTAMP, v INT) TAGS (kept INT, a INT, b INT)");
            query(&root, &sql).await;
        }
        for step in 0..60 {
            let (table, tags) = &mut tables[rng.random_range(0..2_usize)];
            let (tag, choice) = (TAGS[rng.random_range(0..TAGS.len())], rng.random_range(0..10_u8));
            if !tags.contains(&tag) {
                logged_note(&root, &format!("ALTER STABLE d.{table} ADD TAG {tag} INT")).await;
                tags.push(tag);
            } else if choice < 5 && writers.len() < WRITERS_MAX {
                let (kind, name) = (rng.random_range(0..4_u8), format!("w{seed}x{step}x"));
                writers.push(TagWriter::create(&root, kind, name, table.clone(), tag).await);
            } else if choice < 6 && !writers.is_empty() {
                let writer = writers.remove(rng.random_range(0..writers.len()));
                logged_note(&root, &writer.drop_sql).await;
            } else {
                let new = TAGS.into_iter().find(|new| choice.is_multiple_of(2) && !tags.contains(new));
                tags.retain(|other| *other != tag);
                tags.extend(new);
                let change = match new {
                    Some(new) => format!("RENAME TAG {tag} {new}"),
                    None => format!("DROP TAG {tag}"),
                };
                let note = logged_note(&root, &format!("ALTER STABLE d.{table} {change}")).await;
                for writer in &writers {
                    let writes_tag = writer.table == *table && writer.tag == tag;
                    assert_eq!(note.contains(&writer.name), writes_tag, "{}: {note}", writer.name);
                }
            }
        }
        for writer in writers {
            query(&root, &writer.drop_sql).await;
        }
    }
}

#[test]
fn a_refusal_names_every_topic_in_the_way() {
    let server = start();
    assert_has(&server.sql_error("DROP STABLE d.t"), ": bays, whole;");
    let long: Vec<_> = (0..15).map(|n| format!("t{n:0190}")).collect();
    server.sql(&long.iter().map(|name| format!("CREATE TOPIC {name} AS DATABASE d;")).collect::<String>());
    server.sql("ALTER ALL DNODES 'tmqMaxTopicNum' '20'");
    let all = format!("alarms, bays, whole, of_child, of_normal, {};", long.join(", "));
    for sql in ["DROP DATABASE d", "ALTER DATABASE d WAL_RETENTION_PERIOD 0", "CREATE TOPIC x AS DATABASE d"]
    {
        assert_has(&server.sql_error(sql), &all);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_that_the_user_may_not_see_are_only_counted() {
    let server = start();
    let ann = ann(&server).await;
    assert_has(ann.sql("DROP STABLE d.t").await.unwrap_err().message(), ": whole (1 not visible to you");
    let result = ann.sql("ALTER STABLE d.t DROP TAG bay").await.unwrap();
    assert_eq!(
        result.summary().unwrap().note,
        "affected topics not visible to you: 2; tell their owners or root"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_or_reloading_a_topic_names_its_groups() {
    let server = start();
    let root = connect(&server).await;
    let _members =
        [member(&root, "g1", &["alarms", "bays"]).await, member(&root, "g2", &["alarms", "whole"]).await];
    assert_has(&server.sql_error("DROP TOPIC alarms"), "groups g1, g2;");
    assert_has(&server.sql_error("DROP CONSUMER GROUP g1 ON bays"), "g1 on topic bays");
    assert_has(&notes(&server, "RELOAD TOPIC alarms AS SELECT ts, w FROM d.t"), "changed for groups g1, g2");
    let dropped = notes(&server, "DROP CONSUMER GROUP FORCE g1 ON bays");
    assert_has(&dropped, "topic bays: consumers were removed from group g1");
    assert!(!dropped.contains("alarms"), "{dropped}");
    let dropped = notes(&server, "DROP TOPIC FORCE alarms");
    assert_has(&dropped, "topic alarms: committed offsets were deleted for groups g1, g2");
    assert_has(&dropped, "topic alarms: consumers were removed from groups g1, g2");
    assert!(!dropped.contains("whole"), "{dropped}");
}

#[tokio::test(flavor = "multi_thread")]
async fn taking_a_users_access_names_the_groups_of_their_consumers() {
    for sql in ["REVOKE SUBSCRIBE ON whole FROM ann", "ALTER USER ann PASS 'Another-1'", "DROP USER ann"] {
        let server = start();
        let _members = [
            member(&ann(&server).await, "hers", &["whole"]).await,
            member(&connect(&server).await, "roots", &["whole"]).await,
        ];
        let notes = notes(&server, sql);
        assert!(
            notes.starts_with("note: topic whole:") && notes.ends_with(" group hers\n"),
            "{sql}: {notes}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lowering_retention_and_trimming_name_the_groups_that_are_behind() {
    let server = Server::start_on_held_clock();
    server.sql(
        "CREATE DATABASE d VGROUPS 1; CREATE TABLE d.n (ts TIMESTAMP, v INT); CREATE TOPIC t AS DATABASE d;
         INSERT INTO d.n VALUES (now, 1)",
    );
    let slow = consumer(
        &connect(&server).await,
        "slow",
        &[("auto.offset.reset", "earliest"), ("enable.wal.marker", "true")],
    );
    slow.subscribe(["t"]).await.unwrap();
    slow.poll(PATIENCE).await.unwrap().expect("a message");
    slow.close().await.unwrap();
    let kept = "SELECT COUNT(keep_version) n FROM information_schema.ins_vgroups";
    wait_for("the keep version", || async { server.sql(kept) == "n\r\n1\r\n" }).await;
    server.sql("INSERT INTO d.n VALUES (now + 1s, 2); FLUSH DATABASE d");
    assert_eq!(notes(&server, "ALTER DATABASE d WAL_RETENTION_PERIOD -1; TRIM DATABASE d WAL"), "");
    assert_has(&notes(&server, "ALTER DATABASE d WAL_RETENTION_PERIOD 1"), "not yet read by group slow");
    server.advance(std::time::Duration::from_secs(5));
    assert_has(&notes(&server, "TRIM DATABASE d WAL"), "deleted before being read by group slow");
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_a_table_names_the_readers_that_lose_unread_rows() {
    let server = start();
    server.sql("INSERT INTO d.c VALUES (now - 1m, 1, 1)");
    let idle = member(&connect(&server).await, "idle", &["whole"]).await;
    idle.poll(PATIENCE).await.unwrap().expect("a message");
    idle.close().await.unwrap();
    // The integration is disabled, so it connects to nothing.
    server.sql(
        "CREATE INTEGRATION hook TYPE HTTP FROM TOPIC whole DISABLED WITH ('restEndpointUrl' = 'http://127.0.0.1:1/');
         INSERT INTO d.c VALUES (now, 2, 2) (now + 1s, 3, 3) d.e USING d.t TAGS (1, 2) VALUES (now, 4, 4)",
    );
    assert!(!notes(&server, "DROP TABLE d.n").contains("unread"));
    let dropped = notes(&server, "DROP TABLE d.c");
    assert_has(&dropped, "topic whole: integration hook loses ");
    assert_has(&dropped, "; group idle loses 2 unread rows");
    let ann = ann(&server).await;
    let result = ann.sql("DROP TABLE d.e").await.unwrap();
    assert_eq!(
        result.summary().unwrap().note,
        "topic whole: an integration not visible to you loses 1 unread row; group idle loses 1 unread row"
    );
    let skipped =
        "SELECT SUM(skipped) n FROM information_schema.ins_subscriptions WHERE consumer_group = 'idle'";
    assert_eq!(server.sql(skipped), "n\r\n3\r\n");
}
