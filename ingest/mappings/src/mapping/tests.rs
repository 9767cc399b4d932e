use std::assert_matches;

use mnode::MqttFormat::{self, Csv, Json, Text};
use model::mqtt::{Message, Properties};

use super::*;

/// A mapping for `a/+/#` into the table `t`. The column `*` stands for all keys.
fn mapping(format: MqttFormat, columns: &[(&str, &str)]) -> MqttMapping {
    let named = columns.iter().filter(|(name, _)| *name != "*");
    MqttMapping {
        name: "m".into(),
        filter: "a/+/#".parse().unwrap(),
        database: "d".into(),
        stable: "s".into(),
        table: "t".into(),
        tags: Vec::new(),
        columns: named.map(|&(name, text)| (name.into(), text.into())).collect(),
        format,
        created_ms: 0,
        takes_all_keys: columns.iter().any(|(name, _)| *name == "*"),
        options: Vec::new(),
    }
}

/// Each row as `table: name=value ..` in name order, and each rejection as `!key=value`.
fn apply_to(definition: &MqttMapping, topic: &str, payload: &[u8]) -> Vec<String> {
    let message = Message {
        topic: topic.into(),
        payload: payload.into(),
        qos: 0,
        retain: false,
        client_id: "c".into(),
        received_ns: 0,
        properties: Properties::default(),
        queued_for: Default::default(),
        charge: Default::default(),
    };
    let (mapping, mut rejected) = (Mapping::of_listener(definition, Zone::UTC), Rejections::default());
    let (records, mut lines) = (mapping.parse(payload, &mut rejected), Vec::new());
    for series in
        mapping.series(Envelope::of_listener(&message), &records, &mut Claims::default(), &mut rejected)
    {
        for point in &series.points {
            let cell = |(name, value): &Field<'_>| format!("{name}={}", value.text().unwrap_or("?"));
            let mut cells = Vec::from_iter(point.fields.iter().map(cell));
            cells.sort();
            lines.push(format!("{}: {}", series.table, cells.join(" ")));
        }
    }
    let entries = rejected.entries().iter().map(|(_, entry)| entry);
    lines.extend(entries.map(|entry| format!("!{}={}", entry.key, String::from_utf8_lossy(&entry.value))));
    lines
}

fn apply(definition: &MqttMapping, payload: &str) -> Vec<String> {
    apply_to(definition, "a/b", payload.as_bytes())
}

#[test]
fn different_paths_give_different_columns() {
    let all = mapping(Json, &[("*", "")]);
    let payload =
        r#"{"a":{"b":1,"c.d":2,"c":{"d":3}},"a.b":4,"a_b":5,"a\\":{"b":6},"p":[7,{"q":8}],"n":null,"e":{}}"#;
    assert_eq!(apply(&all, payload), [r"t: a.b=1 a.c.d=3 a.c\.d=2 a\.b=4 a\\.b=6 a_b=5 p.0=7 p.1.q=8"]);
    let long = format!("[{}]", ["0"; 17].join(","));
    assert_eq!(apply(&all, &format!(r#"{{"w":{long}}}"#)), [format!("t: w={long}")]);
    let key = "k".repeat(600);
    assert_eq!(apply(&all, &format!(r#"{{"{key}":[1,2]}}"#)), [format!("t: {key}=[1,2]")]);
}

#[test]
fn all_keys_leaves_out_what_is_named() {
    let mut definition =
        mapping(Json, &[("*", ""), ("ts", "$[T]"), ("w", "$[e.p]"), ("raw", "$[o]"), ("j", "$[x]!")]);
    definition.tags.push(("id".into(), "$[id]".into()));
    let payload = r#"{"T":1,"e":{"p":2,"v":3},"o":{"k":4},"w":5,"ts":6,"id":7,"x":8}"#;
    assert_eq!(apply(&definition, payload), [r#"t: \_ts=6 \_w=5 e.v=3 j=8! raw={"k":4} ts=1 w=2 x=8"#]);
}

#[test]
fn paths_name_keys_with_dots_and_colons() {
    let payload = r#"{"switch:0":{"pm2.5":1,"l":[0,{"a.b":2}]},"x.y":3,"x":{"y":4,"u.v":5,"u":{"v":6}}}"#;
    for (path, value) in [
        ("switch:0.pm2.5", 1),
        ("switch:0.l.1.a.b", 2),
        ("x.y", 3),
        (r"x\.y", 3),
        (r"x.u\.v", 5),
        ("x.u.v", 6),
    ] {
        assert_eq!(
            apply(&mapping(Json, &[("v", &format!("$[{path}]"))]), payload),
            [format!("t: v={value}")]
        );
    }
}

#[test]
fn a_plain_value_is_named_by_its_topic() {
    let mut all = mapping(Text, &[("*", "")]);
    assert_eq!(apply_to(&all, "a/b/relay/0/pm2.5", b"7"), [r"t: relay.0.pm2\.5=7"]);
    assert_eq!(apply_to(&all, "a/b", b"7"), [""; 0]);
    all.filter = "a/+".parse().unwrap();
    assert_eq!(apply_to(&all, "a/b", b"7"), ["t: b=7"]);
}

#[test]
fn what_gives_no_row_costs_only_itself() {
    let mut definition = mapping(Json, &[("ts", "$[t]"), ("v", "$[v]"), ("at", "$[x],$[y]")]);
    definition.table = "t_$[id]".into();
    for unmatched in ["", "{}", "7", r#"{"t":1,"other":2,"v":null}"#] {
        assert_eq!(apply(&definition, unmatched), [""; 0], "{unmatched}");
    }
    assert_eq!(apply(&definition, "{Online"), ["!={Online"]);
    let rows = apply(&definition, r#"[{"v":1},{"id":2,"v":2,"x":0},{"id":3}]"#);
    assert_eq!(rows, ["t_2: v=2", r#"!={"v":1}"#, r#"!at={"id":2,"v":2,"x":0}"#]);

    let mixed = r#"[{"id":1,"v":1},null,7]"#;
    assert_eq!(apply(&definition, mixed), ["t_1: v=1", "!=7"]);
    assert_eq!(apply(&mapping(Json, &[("a", "$[0.v]"), ("b", "$[2]")]), mixed), ["t: a=1 b=7"]);

    let csv = mapping(Csv, &[("a", "$[0]"), ("b", "$[1]")]);
    let rows = apply_to(&csv, "a/b", b"1,\xff\r\n2,\"x\"y\n\n3,\"q\"\"\"\n4,\"open");
    assert_eq!(rows, ["t: a=1 b=?", "t: a=3 b=q\"", "!=2,\"x\"y", "!=4,\"open"]);
}

#[test]
fn the_rows_before_a_limit_are_kept() {
    let rows = apply(&mapping(Csv, &[("v", "$[0]")]), &"1\n".repeat(100_500));
    assert_eq!((rows.len(), rows.last().unwrap().as_str()), (100_001, "!=1"));
    let topic = format!("a/{}", "x".repeat(60_000));
    let rows = apply_to(&mapping(Csv, &[("v", "${topic}")]), &topic, "1\n".repeat(300).as_bytes());
    assert_eq!((rows.len(), rows.last().unwrap().as_str()), (280, "!=1"));
    let repeated = (0..4).fold("0".to_owned(), |item, _| format!("[{}]", vec![item; 16].join(",")));
    let rows = apply(&mapping(Json, &[("*", "")]), &format!(r#"{{"{}":{repeated}}}"#, "k".repeat(490)));
    assert_matches!(&rows[..], [only] if only.starts_with("!={"));
}

#[test]
fn only_names_that_other_values_can_spell_are_claimed() {
    for (table, topic, is_claimed) in [
        ("m_${topic[1]}", "a/x_y. z", false),
        ("m_${topic[1]}_${topic[2]}_m", "a/x/y", false),
        ("${topic[1]}-${topic[2]}", "a/x_y/z", false),
        ("${topic[1]}_${topic[2]}", "a/x/_y", true),
        ("${topic[1]}__${topic[2]}", "a/x_/y", true),
        ("${topic[1]}${topic[2]}", "a/1/2", true),
        ("${topic[1]}-${topic[2]}_${topic[3]}", "a/x_/y/z", false),
        ("${topic[1]}-${topic[2]}_${topic[3]}", "a/x/y_y/z", true),
    ] {
        let definition = MqttMapping { table: table.into(), ..mapping(Text, &[("v", "$[*]")]) };
        assert_eq!(apply_to(&definition, topic, b"1")[0].contains('~'), is_claimed, "{table} {topic}");
    }
}
