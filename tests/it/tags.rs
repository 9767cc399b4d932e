//! Children found by their tags, in every statement that asks for some, through changes of tags and a restart.

use crate::support::{Server, connect, consumer, read_to_the_end};

/// Rows of an answer, without its head, in order.
fn rows(server: &Server, sql: &str) -> Vec<String> {
    let mut rows: Vec<_> = server.sql(sql).lines().skip(1).map(str::to_owned).collect();
    rows.sort();
    rows
}

#[test]
fn conditions_on_tags_follow_every_change() {
    let mut server = Server::start();
    server.sql(
        "CREATE DATABASE d KEEP 36500 VGROUPS 3; CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (g INT, place VARCHAR(8)); \
         CREATE TABLE d.a USING d.s TAGS (1, 'x') d.b USING d.s TAGS (2, 'x') d.c USING d.s TAGS (2, 'y') \
         d.e USING d.s TAGS (NULL, 'y'); \
         INSERT INTO d.a VALUES (1700000000000, 1) d.b VALUES (1700000000000, 2) d.c VALUES (1700000000000, 3) \
         d.e VALUES (1700000000000, 4)",
    );
    let by = |server: &Server, condition: &str| {
        let (values, names) = (
            rows(server, &format!("SELECT v FROM d.s WHERE {condition}")),
            rows(server, &format!("SELECT TAGS tbname FROM d.s WHERE {condition}")),
        );
        assert_eq!(values.len(), names.len(), "{condition}: {values:?} {names:?}");
        names.concat()
    };
    assert_eq!(by(&server, "g = 2"), "bc");
    assert_eq!(by(&server, "place IN ('x', 'z') AND g > 1"), "b");
    assert_eq!(by(&server, "g IS NULL OR tbname = 'a'"), "ae");

    server.sql("ALTER TABLE d.a SET TAG g = 2; DROP TABLE d.c; ALTER STABLE d.s RENAME TAG g room");
    assert_eq!(by(&server, "room = 2"), "ab");
    server.sql("ALTER STABLE d.s ADD TAG g INT; ALTER TABLE d.e SET TAG g = 2");
    assert_eq!((by(&server, "g = 2"), by(&server, "room = 2 AND g IS NULL")), ("e".into(), "ab".into()));
    server.kill();
    server.start_again();
    assert_eq!((by(&server, "g = 2"), by(&server, "room = 2 AND g IS NULL")), ("e".into(), "ab".into()));

    let tags = "tbname,room,place,g";
    assert_eq!(server.sql("SHOW TABLE TAGS FROM d.s").lines().next(), Some(tags));
    assert_eq!(rows(&server, "SHOW TABLE TAGS FROM s FROM d"), ["a,2,x,", "b,2,x,", "e,,y,2"]);
    assert_eq!(server.sql("SHOW TABLE TAGS place AS p, tbname FROM d.s").lines().next(), Some("p,tbname"));
    assert_eq!(rows(&server, "SHOW TAGS FROM d.e")[0], "e,d,s,g,INT,2");
    assert!(server.sql_error("SHOW TABLE TAGS FROM d.a").contains("0x2603"));

    server.sql("DELETE FROM d.s WHERE room = 2 AND place = 'x'; ALTER STABLE d.s DROP TAG room");
    assert_eq!(rows(&server, "SELECT v FROM d.s"), ["4"]);
    assert!(server.sql_error("SELECT v FROM d.s WHERE room = 2").contains("room"));
}

#[test]
fn json_tag_stays_the_only_tag() {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1; CREATE STABLE d.j (ts TIMESTAMP, v INT) TAGS (doc JSON); \
         CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (g INT)",
    );
    for sql in [
        "ALTER STABLE d.j ADD TAG g INT",
        "ALTER TABLE d.j ADD TAG g INT",
        "ALTER STABLE d.s ADD TAG doc JSON",
    ] {
        assert!(server.sql_error(sql).contains("0x2633"), "{sql}");
    }
    server.sql("ALTER STABLE d.j ADD COLUMN w INT; ALTER STABLE d.j RENAME TAG doc info");
    assert_eq!(server.sql("SELECT * FROM d.j").lines().next(), Some("ts,v,w,info"));
}

#[tokio::test]
async fn select_topics_and_delete_agree_on_table_conditions() {
    let server = Server::start();
    server.sql(
        r"CREATE DATABASE d VGROUPS 1; CREATE TABLE d.n (ts TIMESTAMP, v INT);
          CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (b VARBINARY(8));
          INSERT INTO d.n VALUES (now, 1) d.c USING d.s TAGS ('\xBEEF') VALUES (now, 2)
          d.other USING d.s TAGS ('xBEEF') VALUES (now, 3)",
    );
    assert!(server.sql_error("DELETE FROM d.n WHERE tbname = 'other'").contains("0x2655"));
    // It holds for no row of this child, and leaves the other child alone.
    server.sql("DELETE FROM d.c WHERE tbname = 'other'");
    let cases = [
        ("n WHERE tbname = 'other'", ""),
        ("n WHERE tbname NOT LIKE 'n%'", ""),
        ("n WHERE tbname IN ('n', 'other')", "1"),
        ("c WHERE tbname = 'other'", ""),
        ("c WHERE tbname <> 'other'", "2"),
        (r"s WHERE b = '\xBEEF'", "2"),
    ];
    let connection = connect(&server).await;
    for (number, (from, expected)) in cases.into_iter().enumerate() {
        let (topic, select) = (format!("t{number}"), format!("SELECT v FROM d.{from}"));
        assert_eq!(rows(&server, &select).concat(), expected, "{select}");
        server.sql(&format!("CREATE TOPIC {topic} AS {select}"));
        let consumer = consumer(&connection, &topic, &[("auto.offset.reset", "earliest")]);
        consumer.subscribe([topic.as_str()]).await.unwrap();
        let messages = read_to_the_end(&consumer).await.unwrap();
        let delivered: String = messages
            .iter()
            .flat_map(|message| message.rows())
            .map(|row| row.get::<i64>(0).unwrap().to_string())
            .collect();
        assert_eq!(delivered, expected, "topic of {select}");
    }
    server.sql(r"DELETE FROM d.s WHERE tbname = 'n'; DELETE FROM d.s WHERE b = '\xBEEF'");
    assert_eq!(rows(&server, "SELECT v FROM d.s UNION ALL SELECT v FROM d.n"), ["1", "3"]);
}

#[test]
fn long_ids_compare_exactly_whether_quoted_or_not() {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d; CREATE STABLE d.s (ts TIMESTAMP, v INT, n BIGINT UNSIGNED) TAGS (id BIGINT, sim VARCHAR(20)); \
         INSERT INTO d.a USING d.s TAGS (1234567890123456789, '1234567890123456789') VALUES (now, 1, 1234567890123456789) \
         d.b USING d.s TAGS (1234567890123456788, '1234567890123456787') VALUES (now, 2, 1234567890123456788)",
    );
    for condition in [
        "id = '1234567890123456789'",
        "'1234567890123456788' < n",
        "id IN ('1234567890123456789', '7')",
        "id IN ('1234567890123456789', '1234567890123456786')",
        "n BETWEEN '1234567890123456789' AND '1e300'",
        "sim = 1234567890123456789",
        "sim = id",
    ] {
        assert_eq!(server.sql(&format!("SELECT v FROM d.s WHERE {condition}")), "v\r\n1\r\n", "{condition}");
    }
    assert!(server.sql_error("DELETE FROM d.s WHERE sim = 89490200001234567890").contains("quotes"));
    server.sql("DELETE FROM d.s WHERE id = '1234567890123456789'");
    assert_eq!(server.sql("SELECT v FROM d.s"), "v\r\n2\r\n");
}
