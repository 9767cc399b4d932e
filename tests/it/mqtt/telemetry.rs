//! The device API: telemetry becomes rows, and attributes become tags.

use std::assert_matches;

use serde_json::{Value, json};

use super::Version::{V5, V311};
use super::{Client, Login, Publish, Reply, Version, metric, mosquitto_pub, start, start_with};
use crate::support::Server;

const TELEMETRY: &str = "v1/devices/me/telemetry";
/// 2100-01-01, which KEEP accepts on any day.
pub(super) const T0: i64 = 4_102_444_800_000;

/// The rows of a query as CSV.
pub(super) fn rows(server: &Server, sql: &str) -> Vec<String> {
    server.sql(sql).lines().skip(1).map(str::to_owned).collect()
}

/// The columns and tags of a table, each as `name,type,length`.
pub(super) fn columns(server: &Server, table: &str) -> Vec<String> {
    let start = |row: &String| row.split(',').take(3).collect::<Vec<_>>().join(",");
    rows(server, &format!("DESCRIBE {table}")).iter().map(start).collect()
}

/// The rejected log, oldest first, each entry as `topic,key,value`.
pub(super) fn rejected(server: &Server) -> Vec<String> {
    // It writes the values that still wait.
    server.sql("SHOW REJECTED VALUES LIMIT 1");
    rows(server, "SELECT `topic`, `key`, `value` FROM _ingest.rejected_values ORDER BY `ts`, `slot`")
}

/// Sends all messages in one write, and returns the code of each PUBACK.
pub(super) fn publish_all(client: &mut Client, messages: impl IntoIterator<Item = Publish>) -> Vec<u8> {
    let packets = Vec::from_iter(
        messages.into_iter().zip(1..).map(|(message, id)| client.publish_packet(&message, id)),
    );
    client.send(&packets.concat());
    let code = |sent| match client.next() {
        Reply::Puback { id, code } if usize::from(id) == sent => code,
        other => panic!("expected PUBACK {sent}: {other:?}"),
    };
    (1..=packets.len()).map(code).collect()
}

/// Creates a device whose token is `NAME-token`, and connects it.
fn device(server: &Server, name: &str, into: &str) -> Client {
    server.sql(&format!(
        "CREATE DATABASE IF NOT EXISTS d; CREATE MQTT DEVICE '{name}' TOKEN '{name}-token' INTO {into}"
    ));
    Client::connect(server, V5, &Login::token(&format!("{name}-token")))
}

#[test]
fn an_attribute_that_is_sent_as_a_string_stays_text() {
    let server = start();
    for (name, model) in [("a", "300"), ("b", "EM300-TH")] {
        let message = Publish::new("v1/devices/me/attributes", json!({"model": model}).to_string());
        assert_eq!(publish_all(&mut device(&server, name, "d.s"), [message]), [0]);
    }
    assert_eq!(rows(&server, "SELECT TAGS model FROM d.s ORDER BY model"), ["300", "EM300-TH"]);
}

#[test]
fn an_integer_that_a_double_would_round_gets_a_bigint_column() {
    let server = start();
    let mut client = device(&server, "pump", "d.s");
    let message = Publish::new(TELEMETRY, r#"{"big": -9007199254740993}"#);
    assert_eq!(publish_all(&mut client, [message]), [0]);
    assert_eq!(rows(&server, "SELECT big FROM d.pump"), ["-9007199254740993"]);
}

#[test]
fn an_identifier_is_not_rounded_into_a_double_column() {
    let server = start();
    let mut client = device(&server, "pump", "d.s");
    let messages = ["\u{feff}{\"id\": \"12345\"}", r#"{"id": "89014103211118510720"}"#];
    assert_eq!(publish_all(&mut client, messages.map(|payload| Publish::new(TELEMETRY, payload))), [0, 0]);
    assert_eq!(rejected(&server), [format!("{TELEMETRY},id,89014103211118510720")]);
    assert_eq!(rows(&server, "SELECT CAST(id AS INT) FROM d.pump"), ["12345"]);
}

/// M1
#[test]
fn each_shape_of_telemetry_is_stored_with_each_version_and_qos() {
    store_each_shape(|server, version, qos, topic, payload| {
        let mut client = Client::connect(server, version, &Login::token("pump-token"));
        let id = client.send_publish(&Publish { qos, ..Publish::new(topic, payload) });
        if qos == 1 {
            assert_eq!(client.next(), Reply::Puback { id, code: 0 });
        } else if qos == 2 {
            assert_eq!(client.next(), Reply::Pubrec { id, code: 0 });
            client.send_ack(0x62, id);
            assert_eq!(client.next(), Reply::Pubcomp { id, code: 0 });
        }
        client.disconnect();
    });
}

/// M1
#[test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
fn each_shape_of_telemetry_from_mosquitto_pub_is_stored() {
    store_each_shape(|server, version, qos, topic, payload| {
        let (version, qos) = (if version == V5 { "5" } else { "311" }, qos.to_string());
        let args = ["-V", version, "-q", &qos, "-u", "pump-token", "-t", topic, "-m", payload];
        let output = mosquitto_pub(server, &args);
        assert!(output.status.success(), "{output:?}");
    });
}

/// `publish` gets the QoS, the topic and the payload of a message, and sends it on a new connection.
fn store_each_shape(publish: impl Fn(&Server, Version, u8, &str, &str)) {
    let server = start();
    server
        .sql("CREATE DATABASE d; CREATE MQTT DEVICE 'pump' TOKEN 'pump-token' INTO d.s TAGS (site = '007')");
    let mut expected = Vec::new();
    for (round, (version, qos)) in
        (0..).zip([V311, V5].into_iter().flat_map(|v| [0, 1, 2].map(|qos| (v, qos))))
    {
        let (n, ts) = (round * 10, T0 + round * 10);
        for (topic, payload) in [
            (TELEMETRY, json!({"n": n, "ok": true, "name": "东", "doc": {"a": [1]}, "none": null})),
            ("v2/t", json!({"ts": ts + 1, "values": {"n": n + 1}})),
            ("v2/t/j", json!([{"n": n + 2}, {"n": n + 3}])),
            (
                TELEMETRY,
                json!([{"ts": ts + 5, "values": {"n": n + 5}}, {"ts": ts + 4, "values": {"n": n + 4}}]),
            ),
        ] {
            publish(&server, version, qos, topic, &payload.to_string());
        }
        expected.extend([1, 4, 5].map(|step| format!("{},{}", ts + step, n + step)));
    }
    let timed = format!("SELECT CAST(ts AS BIGINT), CAST(n AS INT) FROM d.pump WHERE ts >= {T0}");
    assert_eq!(rows(&server, &timed), expected);
    let received =
        "SELECT COUNT(*), COUNT(ok) FROM d.s WHERE ts > NOW - 10m AND ts < NOW + 1m AND site = '007'";
    assert_eq!(rows(&server, received), ["18,6"]);
    assert_eq!(rows(&server, "SELECT ok, name, doc FROM d.pump WHERE n = 0"), [r#"true,东,"{""a"":[1]}""#]);
    let mut schema = columns(&server, "d.s");
    schema.sort();
    assert_eq!(
        schema,
        ["doc,NCHAR,16", "n,DOUBLE,8", "name,NCHAR,16", "ok,BOOL,1", "site,NCHAR,16", "ts,TIMESTAMP,8"]
    );
    assert!(!server.sql("SHOW DATABASES").contains("_mqtt"));
}

/// M8
#[test]
fn no_payload_is_refused_or_closes_the_connection() {
    let server = start();
    device(&server, "a", "d.s TAGS (site = 'x')").disconnect();
    // Each has the good value `n`.
    let odd = [
        br#""n":2"#.to_vec(),
        br#""v":"error""#.to_vec(),
        br#""v":[12,3]"#.to_vec(),
        br#""v":1e999"#.to_vec(),
        b"\"v\":\"\xff\"".to_vec(),
        br#""v":Infinity"#.to_vec(),
        br#""":1,"site":1,"tbname":1,"a\u0000`.b":1"#.to_vec(),
        format!(r#""{}":1"#, "k".repeat(513)).into(),
        format!(r#""long":"{}""#, "x".repeat(16_380)).into(),
        format!(r#""deep":{}{}"#, "[".repeat(30_000), "]".repeat(30_000)).into(),
    ];
    let partly = odd.iter().map(|member| [br#"{"v":1,"n":1,"#, member.as_slice(), b"}"].concat());
    let wholly =
        [&b""[..], b"7", b"[1]", b"{", b"\xff\0", br#"{"ts":5,"values":{"n":1}}"#].map(<[u8]>::to_vec);
    let payloads = Vec::from_iter(partly.chain(wholly));
    for version in [V311, V5] {
        let mut client = Client::connect(&server, version, &Login::token("a-token"));
        for payload in &payloads {
            client.send_publish(&Publish { qos: 0, ..Publish::new(TELEMETRY, payload) });
            assert_eq!(
                client.publish(TELEMETRY, payload),
                Some(0),
                "{:.60}",
                String::from_utf8_lossy(payload)
            );
            client.send_publish(&Publish { qos: 2, ..Publish::new(TELEMETRY, payload) });
            assert_matches!(client.next(), Reply::Pubrec { code: 0, .. });
        }
        client.ping();
    }
    assert_eq!(rows(&server, "SELECT COUNT(*), COUNT(n) FROM d.a"), ["60,60"]);
    // Each payload is sent six times. They have 15 bad values, and six that a repeated key replaces.
    assert_eq!(metric(&server, r#"rejected_values_total{protocol="mqtt"}"#), 126.0);
}

#[test]
fn values_take_the_types_of_an_existing_table() {
    let server = start();
    server.sql(
        "CREATE DATABASE d PRECISION 'us'; CREATE STABLE d.s (at TIMESTAMP, i TINYINT, u BIGINT UNSIGNED, f FLOAT, \
         m DECIMAL(20,2), t VARCHAR(2), seen TIMESTAMP) TAGS (line INT)",
    );
    let mut client = device(&server, "a", "d.s TAGS (line = 7)");
    let values =
        r#"{"i":-2.0,"u":18446744073709551615,"f":"1.5","m":123456789012345678.25,"t":1234,"seen":1.5}"#;
    assert_eq!(client.publish(TELEMETRY, format!(r#"{{"ts":{T0},"values":{values}}}"#)), Some(0));
    // Keys that arrive separately share the row of their timestamp.
    let more = [
        json!({"ts": T0, "sim": "89014103211118510720"}),
        json!({"at": "2100-01-01T00:00:00Z", "zip": "007"}),
    ];
    assert_eq!(publish_all(&mut client, more.map(|json| Publish::new(TELEMETRY, json.to_string()))), [0, 0]);
    assert_eq!(
        rows(
            &server,
            "SELECT CAST(at AS BIGINT), i, u, f = 1.5, m, t, CAST(seen AS BIGINT), sim, zip, line FROM d.s"
        ),
        [format!(
            "{T0}000,-2,18446744073709551615,true,123456789012345678.25,1234,1500,89014103211118510720,007,7"
        )]
    );
    assert_eq!(client.publish("v2/t", r#"{"f":"high","i":128,"m":10000000000000000000,"u":-1}"#), Some(0));
    // CSV puts an apostrophe before text that a spreadsheet would take for a formula.
    assert_eq!(rejected(&server), ["v2/t,f,high", "v2/t,m,10000000000000000000", "v2/t,u,'-1"]);
    assert_eq!(rows(&server, "SELECT MAX(i) FROM d.a"), ["128"]);

    server.sql("DROP STABLE d.s");
    assert_eq!(client.publish(TELEMETRY, r#"{"i":1.5}"#), Some(0));
    assert_eq!(rows(&server, "SELECT COUNT(i) FROM d.a"), ["1"]);
}

#[test]
fn settings_change_how_values_are_stored() {
    let server =
        start_with("auto_columns = false\ntype_cast = false\nnumbers = 'auto'\nmax_string_bytes = 4");
    let mut client = device(&server, "a", "d.s TAGS (site = 'x')");
    assert_eq!(client.publish(TELEMETRY, r#"{"a":9007199254740993,"b":0.5,"c":"26"}"#), Some(0));
    assert_eq!(columns(&server, "d.s")[1..4], ["a,BIGINT,8", "b,DOUBLE,8", "c,NCHAR,16"]);
    for payload in [r#"{"a":"1"}"#, r#"{"a":0.5}"#, r#"{"c":"12345"}"#] {
        assert_eq!(client.publish("v2/t", payload), Some(0), "{payload}");
    }
    assert_eq!(rejected(&server), ["v2/t,a,1", "v2/t,a,0.5", "v2/t,c,12345"]);
    assert_eq!(client.publish(TELEMETRY, r#"[{"a":2,"x":1},{"y":1}]"#), Some(0));
    assert_eq!(rows(&server, "SELECT a FROM d.a"), ["9007199254740993", "2"]);
    assert_eq!(metric(&server, "mqtt_dropped_keys_total"), 2.0);
}

#[test]
fn bursts_overwrite_nothing_through_a_restart_and_a_split() {
    let mut server = start();
    let mut client = device(&server, "a", "d.s");
    // In a millisecond database, this runs 40 s ahead of the clock.
    for burst in 0..8 {
        let entries = Value::from_iter((0..5_000).map(|n| json!({"n": burst * 5_000 + n})));
        assert_eq!(client.publish(TELEMETRY, entries.to_string()), Some(0));
    }
    server.kill();
    server.start_again();
    let mut client = Client::connect(&server, V5, &Login::token("a-token"));
    let vgroups = rows(&server, "SELECT vgroup_id FROM information_schema.ins_tables WHERE table_name = 'a'");
    std::thread::scope(|scope| {
        scope.spawn(|| server.sql(&format!("SPLIT VGROUP {}", vgroups[0])));
        for first in (40_000..42_000).step_by(100) {
            let message =
                |n: i32| Publish::new(TELEMETRY, json!({"n": n, ["x", "y"][n as usize % 2]: 1}).to_string());
            assert_eq!(publish_all(&mut client, (first..first + 100).map(message)), [0; 100]);
        }
    });
    let stored = rows(&server, "SELECT CAST(n AS INT) FROM d.a ORDER BY ts");
    assert!(stored.iter().cloned().eq((0..42_000).map(|n| n.to_string())), "{} rows", stored.len());
}

#[test]
fn attributes_are_tags_and_a_device_sees_only_its_scopes() {
    let server = start();
    let mut client = device(&server, "a", "d.s TAGS (shared_mode = 'eco', ss_secret = 'x')");
    client.subscribe("v1/devices/me/attributes/response/+", 0);
    let ask = |client: &mut Client, request: &str| -> Value {
        client
            .send_publish(&Publish { qos: 0, ..Publish::new("v1/devices/me/attributes/request/1", request) });
        serde_json::from_str(client.receive().text()).unwrap()
    };
    assert_eq!(ask(&mut client, "{}"), json!({"client": {}, "shared": {"mode": "eco"}}));

    assert_eq!(
        client.publish("v1/devices/me/attributes", r#"{"fw":"v1","level":3,"cfg":{"a":true}}"#),
        Some(0)
    );
    assert_eq!(client.publish("v2/a", r#"{"fw":"a version with a much longer name","level":null}"#), Some(0));
    assert_eq!(client.publish("v2/a", r#"{"shared_mode":"x","ss_secret":"y","level":"high"}"#), Some(0));
    assert_eq!(client.publish("v1/devices/me/attributes/request/1", "what"), Some(0));
    assert_eq!(
        rejected(&server),
        [
            "v2/a,shared_mode,x",
            "v2/a,ss_secret,y",
            "v2/a,level,high",
            r#"v1/devices/me/attributes/request/1,"",what"#
        ]
    );
    server.sql("ALTER TABLE d.a SET TAG shared_mode = 'boost'");
    let attributes = json!({"fw": "a version with a much longer name", "level": 3, "cfg": {"a": true}});
    assert_eq!(ask(&mut client, "{}"), json!({"client": attributes, "shared": {"mode": "boost"}}));
    let request = r#"{"clientKeys":"level, ss_secret,shared_mode,absent"}"#;
    assert_eq!(ask(&mut client, request), json!({"client": {"level": 3}, "shared": {}}));

    assert_eq!(client.publish(TELEMETRY, r#"{"v":1}"#), Some(0));
    assert_eq!(rows(&server, "SELECT COUNT(v) FROM d.s WHERE `level` = 3"), ["1"]);
}
