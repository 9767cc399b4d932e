//! One series for one set of tags, whichever writers send it.
//!
//! `SERIES_SEEDS=n` runs the model with more seeds, and `SERIES_SEED=n` with one.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::{Outcome, PointOptions};
use ingest::points::{LinePrecision, Protocol};
use model::mqtt::Message;
use model::{Clock as _, Code, TimeUnit, Zone};

use super::Fixture;
use super::integrations::start_executor;
use super::random::{Random, seeds};
use super::source_packs::{MQTT, Reader, marks};
use crate::MqttClient;

const STABLE: &str = "CREATE STABLE m (ts TIMESTAMP, v BIGINT) TAGS (meter VARCHAR(16))";
const IMPORTED: &str = "INSERT INTO m_house USING m TAGS ('house') VALUES (1700000000000, 1000)";
const BY_METER: &str = "INTO d.m TABLE '${topic[1]}' TAGS (meter = '${topic[1]}') COLUMNS (*)";
const WITH_STORE: &str = "INTO d.m TABLE '${topic[1]}' TAGS (meter = '${topic[1]}', store = '$[store]', \
                          aisle = '$[aisle]') COLUMNS (*)";
const FIRST_MS: i64 = 1_700_000_000_000;

impl Fixture {
    /// Publishes one batch, as the device if one is named.
    async fn publish_as(&self, device: Option<&str>, topic: &str, payloads: &[&str]) {
        let device = device.map(|name| Arc::clone(self.engine.metadata().mqtt().device(name).unwrap()));
        let publisher = device.map_or(MqttClient::Anonymous, MqttClient::Device).publisher();
        let received_ns = self.engine.clock().now_ns();
        let message = |payload: &&str| {
            Arc::new(Message {
                topic: topic.into(),
                payload: (*payload).into(),
                received_ns,
                ..Message::default()
            })
        };
        let stored = self.services.mqtt.store().submit(&publisher, payloads.iter().map(message).collect());
        stored.await.await.await.into_iter().for_each(Result::unwrap);
    }

    async fn write_line(&self, line: String) {
        let options = PointOptions {
            database: "d".into(),
            ttl_days: None,
            table_name_key: None,
            retention_policy: None,
            partial: false,
            errors_max: 1,
        };
        let decoder = Protocol::Influx(LinePrecision::Given(TimeUnit::Millisecond)).decoder(line.into());
        self.engine.write_points_with(&self.root, options, Arc::new(decoder), None).await.unwrap();
    }

    async fn reopened(self) -> Self {
        self._node.close().await.unwrap();
        // Tasks of the old engine may keep the lock on its directory for a moment.
        let dir = tempfile::tempdir().unwrap();
        let entries = Vec::from_iter(std::fs::read_dir(self._dir.path()).unwrap().map(Result::unwrap));
        for entry in entries.iter().filter(|entry| entry.file_name() != "LOCK") {
            std::fs::rename(entry.path(), dir.path().join(entry.file_name())).unwrap();
        }
        let fixture = Self::open(dir, Arc::new(wal::StdDisk), |_| {}).await;
        start_executor(&fixture);
        fixture
    }

    /// Each table of `m`, with its number of rows.
    async fn row_counts(&self) -> Vec<String> {
        self.joined_rows("SELECT tbname, COUNT(*) FROM m GROUP BY tbname ORDER BY tbname").await
    }

    /// The rows of the rejected log, with all their columns.
    async fn logged(&self) -> Vec<String> {
        self.joined_rows("SHOW REJECTED VALUES").await
    }

    /// Runs the statements that a report of twins advises.
    async fn join_twins(&self, report: &str) {
        let remedy = report.split_once("device, run ").unwrap().1.split('|').next().unwrap();
        for statement in remedy.split("; ") {
            self.sql(statement).await;
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Line,
    /// A table that is created as an import or a user would, unless one has the tags.
    History,
    Mapping,
    Device,
    Source,
    Producer,
    /// A tag of the server, which no writer gives.
    Retire,
    Restart,
}

const STEPS: [Step; 8] = [
    Step::Line,
    Step::History,
    Step::Mapping,
    Step::Device,
    Step::Source,
    Step::Producer,
    Step::Retire,
    Step::Restart,
];
const METERS: [&str; 8] = ["a", "b", "c", "d", "e_1", "f_2", "g.3", "h-4"];

/// With `is_joined`, the mapping's table name has two placeholders, and is ambiguous for some meters.
async fn model_server(is_joined: bool) -> Fixture {
    let f = Fixture::for_sources().await;
    f.sql("CREATE STABLE m (ts TIMESTAMP, v BIGINT) TAGS (meter VARCHAR(16), site VARCHAR(16), ss_retired BOOL)").await;
    let tags = |meter: &str, site: &str| format!("TAGS (meter = '{meter}', site = '{site}') COLUMNS (*)");
    let by_topic = tags("${topic[1]}", "north");
    let table = if is_joined { "${topic[1]}_${topic[2]}" } else { "e_${topic[1]}" };
    let both = tags("${topic[1]}", "${topic[2]}");
    f.sql(&format!("CREATE MQTT MAPPING e FOR 'e/+/+' INTO d.m TABLE '{table}' {both}")).await;
    f.source("s", MQTT, &format!("INTO d.m TABLE 's_${{topic[1]}}' {by_topic}")).await;
    f.sql(&format!(
        "CREATE KAFKA MAPPING k INTO d.m TABLE 'k_${{key}}' {}",
        tags("${key}", "${header.site}")
    ))
    .await;
    for meter in METERS {
        f.sql(&format!("CREATE MQTT DEVICE '{meter}' INTO d.m TAGS (meter = '{meter}', site = 'north')"))
            .await;
    }
    f
}

#[tokio::test]
async fn each_device_ends_as_one_series_in_whatever_order_its_writers_send() {
    for seed in seeds("SERIES_SEED").flat_map(|seed| 3 * seed..3 * seed + 3) {
        let (mut random, mut f) = (Random(seed), model_server(seed % 2 == 0).await);
        let (mut sent, mut reader) = (BTreeMap::<&str, usize>::new(), Reader::of(&f, "s"));
        for value in 0..70 {
            let (step, meter) = (STEPS[random.index(STEPS.len())], METERS[random.index(METERS.len())]);
            println!("seed {seed}: {step:?} {meter}");
            let time = FIRST_MS + value;
            let payload = format!(r#"{{"ts":{time},"v":{value}}}"#);
            match step {
                Step::Line => f.write_line(format!("m,site=north,meter={meter} v={value}i {time}")).await,
                Step::History => {
                    let stored = f.sql(&format!("SELECT TAGS tbname FROM m WHERE meter = '{meter}'")).await;
                    let table = stored.into_iter().next().unwrap_or_else(|| format!("history{value}"));
                    let create = format!("USING m (meter, site) TAGS ('{meter}', 'north')");
                    f.sql(&format!("INSERT INTO `{table}` {create} VALUES ({time}, {value})")).await;
                }
                Step::Mapping => f.publish_as(None, &format!("e/{meter}/north"), &[&payload]).await,
                Step::Device => f.publish_as(Some(meter), "v2/t", &[&payload]).await,
                Step::Source => {
                    assert_eq!(marks(&f.send_pack(&reader, &[(&format!("a/{meter}"), &payload)]).await), "+");
                }
                Step::Producer => {
                    assert_eq!(
                        marks(&f.produce(&f.root, &[(Some(meter), &payload)]).await.unwrap().await),
                        "+"
                    );
                }
                Step::Retire => {
                    f.sql(&format!("ALTER TABLE USING m SET TAG ss_retired = true WHERE meter = '{meter}'"))
                        .await;
                }
                Step::Restart => {
                    assert_eq!(f.logged().await, [""; 0]);
                    f = Box::pin(f.reopened()).await;
                    reader = Reader::of(&f, "s");
                }
            }
            if !matches!(step, Step::Retire | Step::Restart) {
                *sent.entry(meter).or_default() += 1;
            }
        }
        let stored =
            f.joined_rows("SELECT meter, COUNT(*) FROM m GROUP BY tbname, meter ORDER BY meter").await;
        assert_eq!(stored, Vec::from_iter(sent.iter().map(|(meter, rows)| format!("{meter}|{rows}"))));
        assert_eq!(f.sql("SELECT TAGS tbname FROM m").await.len(), sent.len());
        assert_eq!(f.logged().await, [""; 0]);
    }
}

#[tokio::test]
async fn devices_whose_tags_do_not_hold_their_names_keep_their_own_tables() {
    let f = Fixture::new().await;
    f.sql("CREATE MQTT MAPPING e FOR 'e/+' INTO d.m TABLE 'm_${topic[1]}' TAGS (site = 'x') COLUMNS (*)")
        .await;
    f.sql("CREATE MQTT MAPPING f FOR 'f' INTO d.m TABLE 'fixed' TAGS (site = 'x') COLUMNS (*)").await;
    f.sql("CREATE MQTT DEVICE 'pump' INTO d.m TAGS (site = 'x')").await;
    for topic in ["e/a", "f", "e/b"] {
        f.publish_as(None, topic, &[r#"{"v":1}"#]).await;
    }
    f.publish_as(Some("pump"), "v2/t", &[r#"{"v":1}"#]).await;
    assert_eq!(f.row_counts().await, ["fixed|1", "m_a|1", "m_b|1", "pump|1"]);
    assert_eq!(f.logged().await, [""; 0]);
}

#[tokio::test]
async fn a_twin_is_reported_once_and_its_remedy_joins_the_two() {
    let f = Fixture::new().await;
    f.sql(STABLE).await;
    f.write_line(format!("m,meter=house v=1000i {FIRST_MS}")).await;
    f.sql("CREATE MQTT DEVICE 'eui17' INTO d.m TAGS (meter = 'house')").await;
    for _ in 0..2 {
        f.publish_as(Some("eui17"), "v2/t", &[r#"{"v":9000}"#]).await;
    }
    assert_eq!(f.sql("SELECT COUNT(*) FROM m GROUP BY tbname ORDER BY 1").await, ["1", "2"]);
    let [report] = &f.logged().await[..] else { panic!("{:?}", f.logged().await) };
    f.join_twins(report).await;
    f.publish_as(Some("eui17"), "v2/t", &[r#"{"v":9500}"#]).await;
    f.write_line(format!("m,meter=house v=1i {}", FIRST_MS + 1)).await;
    assert_eq!(f.row_counts().await, ["eui17|5"]);
}

#[tokio::test]
async fn points_report_tables_that_share_their_tags() {
    let f = Fixture::new().await;
    f.sql(STABLE).await;
    f.sql("CREATE TABLE x USING m TAGS ('house') y USING m TAGS ('house')").await;
    for time in 0..3 {
        f.write_line(format!("m,meter=house v=1i {}", FIRST_MS + time)).await;
    }
    let logged = f.logged().await;
    assert!(logged.len() == 1 && logged[0].contains("and x have the same tags"), "{logged:?}");
}

#[tokio::test]
async fn set_tag_notes_the_twin_that_it_makes() {
    for change in [
        "ALTER TABLE m_old SET TAG meter = 'house'",
        "ALTER TABLE USING m SET TAG meter = 'house' WHERE meter = 'old'",
    ] {
        let f = Fixture::new().await;
        f.sql(STABLE).await;
        f.sql(IMPORTED).await;
        f.sql("INSERT INTO m_old USING m TAGS ('old') VALUES (1600000000000, 1)").await;
        let cx = f.engine.context(Some("d".into()), Zone::UTC);
        let Outcome::Noted(note) = f.engine.execute(&f.root, &cx, change).await.unwrap() else {
            panic!("{change}")
        };
        f.join_twins(&note).await;
        f.write_line("m,meter=house v=2i 1600000000000".into()).await;
        assert_eq!(f.row_counts().await, ["m_house|2"]);
    }
}

#[tokio::test]
async fn a_device_keeps_an_existing_table_when_its_attributes_change_the_tags() {
    let f = Fixture::new().await;
    f.sql(STABLE).await;
    f.sql(IMPORTED).await;
    f.sql("CREATE MQTT DEVICE 'house' INTO d.m TAGS (meter = 'house')").await;
    f.publish_as(Some("house"), "v2/a", &[r#"{"fw":"v2"}"#]).await;
    let f = f.reopened().await;
    let publisher =
        MqttClient::Device(Arc::clone(f.engine.metadata().mqtt().device("house").unwrap())).publisher();
    let reply = f.services.mqtt.store().attributes(&publisher, &Message::default()).await.unwrap().unwrap();
    assert!(String::from_utf8(reply).unwrap().contains(r#""fw":"v2""#));
    f.publish_as(Some("house"), "v2/t", &[r#"{"v":9000}"#]).await;
    assert_eq!(f.row_counts().await, ["m_house|2"]);
}

#[tokio::test]
async fn a_mapping_fills_null_tags_and_logs_a_changed_value_or_applies_it() {
    let payloads = [
        r#"{"v":1}"#,
        r#"{"v":2,"store":"north"}"#,
        r#"{"v":3,"store":"south","aisle":"x"}"#,
        r#"{"v":4,"store":"north"}"#,
        r#"{"v":5,"store":"south"}"#,
    ];
    let array = format!("[{}]", payloads.join(","));
    for (options, store, entries) in [("", "north", 1), ("WITH ('updateTags' = 'true')", "south", 0)] {
        let f = Fixture::for_sources().await;
        f.sql(&format!("CREATE MQTT MAPPING e FOR 'e/+' {WITH_STORE} {options}")).await;
        let reader = f.source("s", MQTT, &format!("{WITH_STORE} {options}")).await;
        for payload in payloads {
            f.publish_as(None, "e/single", &[payload]).await;
        }
        f.publish_as(None, "e/batch", &payloads).await;
        f.publish_as(None, "e/array", &[&array]).await;
        assert_eq!(marks(&f.send_pack(&reader, &payloads.map(|payload| ("a/pack", payload))).await), "+++++");
        let stored = f.joined_rows(
            "SELECT meter, store, aisle, COUNT(*) FROM m GROUP BY meter, store, aisle ORDER BY meter",
        );
        assert_eq!(
            stored.await,
            ["array", "batch", "pack", "single"].map(|meter| format!("{meter}|{store}|x|5"))
        );
        let logged = f.logged().await;
        assert!(
            logged.len() == 4 * entries && logged.iter().all(|row| row.contains("|store|south|")),
            "{logged:?}"
        );
    }
}

#[tokio::test]
async fn sql_may_omit_the_tag_that_a_device_has_added() {
    let f = Fixture::new().await;
    f.sql(STABLE).await;
    f.sql(IMPORTED).await;
    f.sql("CREATE MQTT DEVICE 'house' INTO d.m TAGS (meter = 'house')").await;
    f.publish_as(Some("house"), "v2/t", &[r#"{"v":9000}"#]).await;
    f.sql(IMPORTED).await;
    f.sql("CREATE TABLE shop USING m TAGS ('shop')").await;
    f.sql("INSERT INTO shop VALUES (1700000000000, 1)").await;
    assert_eq!(f.row_counts().await, ["m_house|2", "shop|1"]);
    let (cx, insert) =
        (f.engine.context(Some("d".into()), Zone::UTC), "INSERT INTO ? USING m TAGS (?) VALUES (?, ?)");
    f.engine.prepare_statement(&f.root, &cx, insert).await.unwrap();
    f.sql("ALTER STABLE m ADD TAG site VARCHAR(8)").await;
    assert!(f.engine.prepare_statement(&f.root, &cx, insert).await.is_err());
    assert!(
        f.try_sql(&f.root, "INSERT INTO barn USING m TAGS ('barn', 'north') VALUES (NOW, 1)").await.is_err()
    );
}

#[tokio::test]
async fn mappings_that_differ_only_in_their_table_names_keep_their_devices_apart() {
    let f = Fixture::new().await;
    for site in ["berlin", "paris"] {
        let into = BY_METER.replace("TABLE '", &format!("TABLE '{site}_"));
        f.sql(&format!("CREATE MQTT MAPPING {site} FOR '{site}/+' {into}")).await;
    }
    for topic in ["berlin/pump", "paris/pump"] {
        f.publish_as(None, topic, &[r#"{"ts":1700000000000,"v":1}"#]).await;
    }
    assert_eq!(f.row_counts().await, ["berlin_pump|1", "paris_pump|1"]);
}

#[tokio::test]
async fn writers_keep_a_table_that_was_named_after_their_tags_when_it_gets_further_ones() {
    let f = Fixture::for_sources().await;
    f.sql(STABLE).await;
    f.sql(IMPORTED).await;
    f.write_line(format!("m,meter=barn v=1i {FIRST_MS}")).await;
    f.sql(&format!("CREATE MQTT MAPPING e FOR 'e/+' {BY_METER}")).await;
    f.sql("ALTER STABLE m ADD TAG site VARCHAR(8)").await;
    f.sql("ALTER TABLE USING m SET TAG site = 'north' WHERE site IS NULL").await;
    for meter in ["house", "barn"] {
        f.publish_as(None, &format!("e/{meter}"), &[r#"{"v":2}"#]).await;
        f.write_line(format!("m,meter={meter} v=3i {}", FIRST_MS + 1)).await;
    }
    assert_eq!(f.joined_rows("SELECT site, COUNT(*) FROM m GROUP BY tbname, site").await, ["north|3"; 2]);
}

#[tokio::test]
async fn a_mapping_updates_the_tags_of_an_imported_table_or_reports_that_it_leaves_it() {
    // Times of arrival could be equal in the two tables, and joining them would then overwrite a row.
    let payloads = [
        r#"{"ts":1700000000001,"v":1}"#,
        r#"{"ts":1700000000002,"v":2,"store":"north"}"#,
        r#"{"ts":1700000000003,"v":3}"#,
        r#"{"ts":1700000000004,"v":4,"store":"south"}"#,
    ];
    for (options, payloads, counts) in [
        ("WITH ('updateTags' = 'true')", &payloads[..], &["m_house|5"][..]),
        ("", &payloads[..], &["house|1", "m_house|4"][..]),
        ("", &payloads[3..], &["m_house|2"][..]),
    ] {
        let f = Fixture::new().await;
        f.sql(STABLE).await;
        f.sql(IMPORTED).await;
        f.sql(&format!("CREATE MQTT MAPPING e FOR 'e/+' {WITH_STORE} {options}")).await;
        for payload in payloads {
            f.publish_as(None, "e/house", &[payload]).await;
        }
        assert_eq!(f.row_counts().await, counts);
        let logged = f.logged().await;
        assert_eq!(logged.len(), counts.len() - 1, "{logged:?}");
        for report in logged {
            f.join_twins(&report).await;
            assert_eq!(f.row_counts().await, [format!("house|{}", payloads.len() + 1)]);
        }
    }
}

#[tokio::test]
async fn a_mapping_with_fewer_tags_takes_an_imported_table_and_no_other_series_does() {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE m (ts TIMESTAMP, `kWh` BIGINT) TAGS (`Meter` VARCHAR(16), plant VARCHAR(16))").await;
    f.sql("INSERT INTO m_house_north USING m TAGS ('house', 'north') VALUES (1700000000000, 1)").await;
    f.sql(&format!("CREATE MQTT MAPPING e FOR 'e/+' {BY_METER}")).await;
    f.publish_as(None, "e/house", &[r#"{"ts":1700000000001,"kwh":2}"#]).await;
    let f = f.reopened().await;
    f.publish_as(None, "e/house", &[r#"{"ts":1700000000002,"KWH":4}"#]).await;
    f.write_line(format!("m,meter=house,plant=north,host=pi kwh=8i {FIRST_MS}")).await;
    assert_eq!(f.sql("SELECT SUM(`kWh`) FROM m GROUP BY tbname ORDER BY 1").await, ["7", "8"]);
    assert_eq!(f.logged().await, [""; 0]);
}

#[tokio::test]
async fn a_device_takes_an_imported_table_but_nobody_takes_that_of_a_device_or_a_mapping() {
    let f = Fixture::new().await;
    f.sql(STABLE).await;
    f.sql(IMPORTED).await;
    f.sql(&format!("CREATE MQTT MAPPING e FOR 'e/+' {BY_METER}")).await;
    f.publish_as(None, "e/barn", &[r#"{"v":1}"#]).await;
    for (device, meter) in [("eui17", "house"), ("shop1", "shop")] {
        f.sql(&format!("CREATE MQTT DEVICE '{device}' INTO d.m TAGS (meter = '{meter}')")).await;
        f.publish_as(Some(device), "v2/t", &[r#"{"v":1}"#]).await;
    }
    assert_eq!(f.row_counts().await, ["barn|1", "m_house|2", "shop1|1"]);
    for meter in ["barn", "house", "shop"] {
        f.write_line(format!("m,meter={meter},host=pi v=1i {FIRST_MS}")).await;
    }
    assert_eq!(f.row_counts().await.len(), 6);
}

#[tokio::test]
async fn a_mapping_does_not_give_a_taken_table_a_tag_that_a_grant_reads() {
    let f = Fixture::new().await;
    f.sql(STABLE).await;
    f.sql(IMPORTED).await;
    f.sql("ALTER STABLE m ADD TAG store VARCHAR(16)").await;
    f.sql("CREATE USER ann PASS 'Secret-123'").await;
    f.sql("GRANT READ ON d.m WITH store = 'north' TO ann").await;
    f.sql(&format!("CREATE MQTT MAPPING e FOR 'e/+' {WITH_STORE}")).await;
    for payload in [r#"{"v":1,"store":"north"}"#, r#"{"v":2,"store":"north","aisle":"x"}"#] {
        f.publish_as(None, "e/house", &[payload]).await;
    }
    assert_eq!(f.sql("SELECT COUNT(*) FROM m WHERE store IS NULL AND aisle = 'x'").await, ["3"]);
}

#[tokio::test]
async fn update_tags_needs_a_boolean() {
    let f = Fixture::new().await;
    let create = format!("CREATE MQTT MAPPING e FOR 'e/+' {BY_METER} WITH ('updateTags' = 'yes')");
    assert_eq!(f.try_sql(&f.root, &create).await.unwrap_err().code(), Code::MqttDefinition);
}

#[tokio::test]
async fn a_stream_is_refused_if_its_target_holds_a_series_that_it_would_double() {
    let f = Fixture::new().await;
    f.sql(STABLE).await;
    f.sql(IMPORTED).await;
    f.sql("CREATE STABLE daily (ts TIMESTAMP, v BIGINT) TAGS (meter VARCHAR(16))").await;
    f.sql("INSERT INTO barn USING daily TAGS ('barn') VALUES (1700000000000, 72)").await;
    f.sql("CREATE TABLE house USING daily TAGS ('house')").await;
    let create = "CREATE STREAM days INTO daily TAGS (meter) AS SELECT _wstart, SUM(v) FROM m PARTITION BY meter INTERVAL(1d)";
    // One child has other tags, and the other no rows.
    f.sql(create).await;
    f.sql("DROP STREAM days").await;

    f.sql("INSERT INTO house VALUES (1700000000000, 72)").await;
    let error = f.try_sql(&f.root, create).await.unwrap_err();
    assert!(error.code() == Code::StreamTargetInvalid && error.message().contains("table=house"), "{error}");
    f.sql("DROP STABLE daily").await;
    f.sql(create).await;
}
