//! Free topics: mappings into tables, and the database `_mqtt`.

use mqtt_protocol_core::mqtt::packet::UserProperty;

use super::Version::V5;
use super::telemetry::{T0, columns, publish_all, rejected, rows};
use super::{Client, LISTEN, Login, Publish, metric, start, start_with, stored_messages};
use crate::support::{Cluster, ClusterOptions, Server, wait_for};

fn root(server: &Server) -> Client {
    Client::connect(server, V5, &Login::root())
}

#[test]
fn the_first_matching_mapping_turns_each_format_into_rows() {
    let server = start();
    server.sql(
        "CREATE DATABASE d; \
         CREATE MQTT MAPPING b FOR 'site/#' INTO d.rest TABLE 'other' COLUMNS (v = '$[*]', path = '${topic}') FORMAT TEXT; \
         CREATE MQTT MAPPING a FOR 'site/+/meter/+' INTO d.meters TABLE 'm_${topic[1]}_${topic[3]}' \
           TAGS (site = '${topic[1]}') COLUMNS (v = '$[data.values.1]', ts = '$[t]', note = '$[note]'); \
         CREATE MQTT MAPPING c FOR 'csv' INTO d.lines TABLE 'l_$[0]' COLUMNS (v = '$[1]', note = '$[2]') FORMAT CSV",
    );
    let mut client = root(&server);
    let reading = |t: i64, v: i32| format!(r#"{{"t":{t},"data":{{"values":[0,{v}]}}}}"#);
    let messages = [
        Publish::new("site/1/meter/7", reading(T0, 5)),
        Publish::new("site/a.b/meter/7", reading(T0 + 3, 8)),
        Publish::new("site/north/meter/7", format!("[{},{}]", reading(T0 + 2, 7), reading(T0 + 1, 6))),
        Publish::new("site/1/door", " 21\n"),
        Publish::new("csv", "\u{feff}x,1,\"a,\"\"b\"\"\"\r\n\ny,2,\nx,3,c\n"),
        Publish::new("csv", "y,5\nx,text"),
    ];
    assert_eq!(publish_all(&mut client, messages), [0; 6]);
    assert_eq!(
        rows(
            &server,
            &format!("SELECT tbname, site, CAST(ts AS BIGINT) - {T0} = v - 5 FROM d.meters ORDER BY ts")
        ),
        ["m_1_7,1,true", "m_north_7,north,true", "m_north_7,north,true", "m_a.b_7,a.b,true"]
    );
    assert_eq!(columns(&server, "d.meters"), ["ts,TIMESTAMP,8", "v,DOUBLE,8", "site,NCHAR,16"]);
    assert_eq!(rows(&server, "SELECT CAST(v AS INT), path FROM d.other"), ["21,site/1/door"]);
    assert_eq!(
        rows(&server, "SELECT tbname, CAST(v AS INT), note FROM d.lines WHERE note IS NOT NULL ORDER BY v"),
        [r#"l_x,1,"a,""b""""#, "l_x,3,c"]
    );
    assert_eq!(rows(&server, "SELECT COUNT(*) FROM d.lines"), ["4"]);
    assert_eq!(rejected(&server), ["csv,v,text"]);
    assert!(!server.sql("SHOW DATABASES").contains("_mqtt"));

    // The name of a table that the store has already written is taken over.
    server.sql("DROP TABLE d.l_x; CREATE TABLE d.l_x (ts TIMESTAMP, v INT)");
    let messages =
        (0..40).map(|n| Publish::new("csv", if n == 20 { "x,9".to_owned() } else { format!("t{n},9") }));
    let codes = publish_all(&mut client, messages);
    assert_eq!(codes, [0; 40]);
    assert_eq!(rejected(&server)[1..], [r#"csv,"","x,9""#]);
    assert_eq!(rows(&server, "SELECT COUNT(*) FROM d.lines WHERE v = 9"), ["39"]);
}

#[test]
fn csv_keeps_its_lines_and_rejects_those_with_misplaced_quotes() {
    let server = start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1; CREATE STABLE d.s (ts TIMESTAMP, cell NCHAR(16), line NCHAR(16)) TAGS (k INT); \
         CREATE MQTT MAPPING m FOR 'csv' INTO d.s TABLE 't' COLUMNS (cell = '$[1]', line = '$[*]') FORMAT CSV",
    );
    let mut client = root(&server);
    assert_eq!(
        client.publish("csv", "\r\n1,a\"b\r\n\r\n2,\"c\nd\",\r3\n\"\",东"),
        Some(0),
        "{}",
        client.reason
    );
    for payload in ["2,\"open\n", "1,\"a\"b", "\"a\"\""] {
        assert_eq!(client.publish("csv", payload), Some(0), "{payload}");
    }
    assert_eq!(
        rows(&server, "SHOW REJECTED VALUES WHERE reason LIKE '%misplaced quote in CSV: record=1'").len(),
        3
    );
    let printed = |sql| rows(&server, sql).join("\n");
    assert_eq!(printed("SELECT cell FROM d.t WHERE cell IS NOT NULL"), "\"a\"\"b\"\n\"c\nd\"\n东");
    assert_eq!(printed("SELECT line FROM d.t"), "\"1,a\"\"b\"\n\"2,\"\"c\nd\"\",\"\n3\n\"\"\"\"\",东\"");
}

#[test]
fn only_binary_columns_take_any_bytes() {
    let server = start();
    server.sql(
        "CREATE DATABASE d; CREATE STABLE d.blobs (ts TIMESTAMP, b VARBINARY(2)) TAGS (id INT); \
         CREATE MQTT MAPPING b FOR 'blob' INTO d.blobs TABLE 'b' COLUMNS (b = '$[*]') FORMAT TEXT; \
         CREATE MQTT MAPPING t FOR 'text' INTO d.texts TABLE 't_${clientId}' COLUMNS (t = '$[*]') FORMAT TEXT",
    );
    let mut client = Client::connect(&server, V5, &Login::root().with_id("x'; -- 东"));
    assert_eq!(client.publish("blob", b"a\0\xFF"), Some(0));
    assert_eq!(client.publish("text", b"a\0b"), Some(0));
    assert_eq!(client.publish("text", b"\xFF"), Some(0));
    assert_eq!(rows(&server, "SELECT b FROM d.b"), ["\\x6100FF"]);
    assert_eq!(rows(&server, "SELECT tbname, t FROM d.texts"), ["t_x'; -- 东,a\0b"]);
    for id in ["a.b", "a`b", &"x".repeat(256)] {
        let mut client = Client::connect(&server, V5, &Login::root().with_id(id));
        assert_eq!(client.publish("text", "v"), Some(0), "{id}");
    }
    assert_eq!(rows(&server, "SELECT COUNT(*) FROM d.texts WHERE t = 'v'"), ["3"]);
    assert_eq!(rejected(&server), [r"text,t,\xff"]);
}

#[test]
fn rejected_values_are_counted_and_survive_a_stop() {
    let mut server = start();
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE MQTT MAPPING m FOR 'a' INTO d.s TABLE 't' COLUMNS (*)");
    let payloads = [r#"{"v":1}"#, r#"{"v":"first","w":1}"#, r#"{"v":"last","w":2}"#];
    assert_eq!(publish_all(&mut root(&server), payloads.map(|payload| Publish::new("a", payload))), [0; 3]);
    assert_eq!(metric(&server, r#"rejected_values_total{protocol="mqtt"}"#), 2.0);
    assert!(server.terminate().success());
    server.start_again();
    assert_eq!(root(&server).publish("a", r#"{"v":"later","w":3}"#), Some(0));
    assert_eq!(rejected(&server), ["a,v,first", "a,v,last", "a,v,later"]);
}

#[test]
fn unmatched_messages_are_stored_whole_also_after_a_drop() {
    let server = start();
    let mut client = Client::connect(&server, V5, &Login::root().with_id("c1"));
    let property = |bytes: usize| vec![UserProperty::new("k", "v".repeat(bytes)).unwrap().into()];
    let message = Publish { retain: true, properties: property(1), ..Publish::new("a.b/东", b"\0\xFF") };
    assert_eq!(client.publish_with(&message), Some(0));
    let columns = "`topic`, `payload`, `qos`, `retain`, client_id, `props` LIKE '%[\"k\",\"v\"]%'";
    assert_eq!(
        rows(&server, &format!("SELECT {columns} FROM _mqtt.messages")),
        ["a.b/东,\\x00FF,1,true,c1,true"]
    );
    let messages = [
        Publish::new("big", [0; 60_000]),
        Publish::new("big", [0; 60_001]),
        Publish::new(&"t".repeat(16_382), ""),
        Publish::new(&"t".repeat(16_383), ""),
        Publish { properties: property(4_096), ..Publish::new("big", "") },
    ];
    assert_eq!(publish_all(&mut client, messages), [0; 5]);
    assert_eq!(stored_messages(&server), 6);

    for drop in ["DROP STABLE _mqtt.messages", "DROP TOPIC FORCE _mqtt_messages; DROP DATABASE _mqtt"] {
        server.sql(drop);
        assert_eq!(client.publish("again", "m"), Some(0), "{drop}: {}", client.reason);
        assert_eq!(stored_messages(&server), 1);
        assert!(server.sql("SHOW TOPICS").contains("_mqtt_messages"));
    }
}

/// M7
#[test]
fn a_message_is_stored_once_for_all_integrations_and_once_for_its_mapping() {
    let server = start_with("store_unmatched = false");
    server.sql("CREATE DATABASE d; CREATE MQTT MAPPING m FOR 'a/+' INTO d.s TABLE 't' COLUMNS (v = '$[v]')");
    let mut client = root(&server);
    assert_eq!(publish_all(&mut client, ["a/1", "b"].map(|topic| Publish::new(topic, r#"{"v":1}"#))), [0, 0]);
    assert!(!server.sql("SHOW DATABASES").contains("_mqtt"));

    let sink = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", sink.local_addr().unwrap());
    for (name, filter) in [("one", "a/#"), ("two", "+/1")] {
        server.sql(&format!(
            "CREATE INTEGRATION {name} TYPE HTTP FROM MQTT ('{filter}') DISABLED WITH ('restEndpointUrl' = '{url}')"
        ));
    }
    let messages = [("a/1", r#"{"v":2}"#), ("a/1", "bad"), ("b", "unmatched"), ("c/1", "forwarded")];
    assert_eq!(
        publish_all(&mut client, messages.map(|(topic, payload)| Publish::new(topic, payload))),
        [0; 4]
    );
    assert_eq!(rows(&server, "SELECT `topic` FROM _mqtt.messages ORDER BY `topic`"), ["a/1", "a/1", "c/1"]);
    assert_eq!(rows(&server, "SELECT CAST(v AS INT) FROM d.t"), ["1", "2"]);
}

#[test]
fn retained_messages_are_counted_across_a_restart_and_found_by_filter() {
    let mut server = start_with("retained_max = 4");
    let retained = |topic: &str, payload: &str| Publish { retain: true, ..Publish::new(topic, payload) };
    let topics = ["a", "a/b", "a-b", "a0/b", "over"];
    assert_eq!(publish_all(&mut root(&server), topics.map(|topic| retained(topic, "m"))), [0, 0, 0, 0, 0x97]);
    assert_eq!(stored_messages(&server), 4);
    server.kill();
    server.start_again();
    let messages = [retained("over", "m"), retained("a", "new"), retained("a-b", ""), retained("/b", "m")];
    assert_eq!(publish_all(&mut root(&server), messages), [0x97, 0, 0, 0]);
    for (filter, topics) in
        [("a/#", &["a", "a/b"][..]), ("+/b", &["/b", "a/b", "a0/b"]), ("/+", &["/b"]), ("a-b", &[])]
    {
        let mut client = root(&server);
        client.subscribe(filter, 0);
        topics.iter().for_each(|topic| assert_eq!(client.receive().topic, *topic, "{filter}"));
        client.ping();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_write_to_one_table_overwrite_nothing() {
    let options = ClusterOptions { args: LISTEN.map(str::to_owned).into(), ..ClusterOptions::default() };
    let cluster = Cluster::start_with(options).await;
    for node in 1..=3 {
        cluster.node(node).sql(
            "CREATE DATABASE IF NOT EXISTS d VGROUPS 1 REPLICA 3; CREATE MQTT MAPPING IF NOT EXISTS m FOR 'mapped' \
             INTO d.s TABLE 't' COLUMNS (v = '$[v]', w = '$[w]'); CREATE MQTT MAPPING IF NOT EXISTS n \
             FOR 'same/+/+' INTO d.same TABLE '${topic[1]}${topic[2]}' COLUMNS (*)",
        );
    }
    // All nodes race to create `_mqtt` and `d.s`, and to add and widen `w`, for the name `abcd`, and to create `_ingest`.
    std::thread::scope(|scope| {
        for node in 1..=3 {
            let mut client = root(cluster.node(node));
            scope.spawn(move || {
                for topic in ["free", "mapped"] {
                    let payload = |n: usize| {
                        serde_json::json!({"v": n, "w": (n > 0).then(|| "w".repeat(n / 4))}).to_string()
                    };
                    let messages = (0..200).map(|n| Publish::new(topic, payload(n)));
                    assert_eq!(publish_all(&mut client, messages), [0; 200], "{}", client.reason);
                }
                let (first, second) = "abcd".split_at(usize::try_from(node).unwrap());
                for payload in [r#"{"v":1}"#, r#"{"v":"bad"}"#] {
                    assert_eq!(client.publish(&format!("same/{first}/{second}"), payload), Some(0));
                }
            });
        }
    });
    let server = cluster.node(1);
    assert_eq!(rows(server, "SELECT COUNT(*) FROM d.t"), ["600"]);
    assert_eq!(rows(server, "SELECT COUNT(*) FROM _mqtt.messages GROUP BY `node`"), ["201"; 3]);
    assert_eq!(rows(server, "SELECT COUNT(*) FROM d.same GROUP BY tbname"), ["1"; 3]);
    wait_for("the rejected values of all nodes", async || rows(server, "SHOW REJECTED VALUES").len() == 3)
        .await;
    assert!(server.sql("SHOW CREATE DATABASE _mqtt").contains("REPLICA 3"));
}
