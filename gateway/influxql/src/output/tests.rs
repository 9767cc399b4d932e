//! The expected texts are those of InfluxDB 1.6.

use super::indent::Indenter;
use super::number::{write_decimal, write_float};
use super::time::TimeWriter;
use super::*;

fn written(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    write(&mut out);
    String::from_utf8(out).unwrap()
}

/// Begins a series for the tag `h`, and writes a row for each value, a second apart.
fn write_series(encoder: &mut dyn Encoder, host: &str, values: &[Value], out: &mut Vec<u8>) -> Result<()> {
    let (tags, columns) = ([("h".to_owned(), host.to_owned())], ["time", "v"].map(str::to_owned));
    encoder.series(Series { name: "m", tags: &tags, columns: &columns });
    values
        .chunks(1)
        .zip(0_i64..)
        .try_for_each(|(row, second)| encoder.row(Some(second * 1_000_000_000), row, out))
}

/// Three statements: two series, nothing, and an error.
fn three_results(encoder: &mut dyn Encoder) -> String {
    written(|out| {
        encoder.begin_statement(0);
        let values = [Value::Float(1.0), Value::Float(f64::NAN), Value::String("a,\"".into())];
        write_series(encoder, "", &[Value::Boolean(true)], out).unwrap();
        write_series(encoder, "no rows", &[], out).unwrap();
        write_series(encoder, "a b", &values, out).unwrap();
        encoder.end_statement(&[], out);
        encoder.begin_statement(1);
        encoder.end_statement(&["w".to_owned()], out);
        encoder.begin_statement(2);
        assert!(encoder.fail_statement("e", out));
        encoder.finish(out);
    })
}

fn seconds(chunk_rows: Option<usize>) -> Format {
    Format { epoch_ns: Some(1_000_000_000), chunk_rows, ..Format::default() }
}

#[test]
fn floats_are_written_as_in_go() {
    for (value, expected) in [
        (1.0, "1"),
        (-0.0, "-0"),
        (-2.5, "-2.5"),
        (1e-6, "0.000001"),
        (1e-7, "1e-7"),
        (1e20, "100000000000000000000"),
        (-1e21, "-1e+21"),
        (1.5e300, "1.5e+300"),
    ] {
        assert_eq!(written(|out| write_float(value, out)), expected);
    }
    assert_eq!(written(|out| write_decimal(1e-7, out)), "0.0000001");
}

#[test]
fn times_have_their_zone_and_no_trailing_zeros() {
    let mut times = TimeWriter::default();
    for (zone, time_ns, expected) in [
        ("UTC", 0, "1970-01-01T00:00:00Z"),
        ("UTC", 1, "1970-01-01T00:00:00.000000001Z"),
        ("UTC", -1_500_000, "1969-12-31T23:59:59.9985Z"),
        ("UTC", i64::MIN + 2, "1677-09-21T00:12:43.145224194Z"),
        ("America/St_Johns", 1_500_000_000, "1969-12-31T20:30:01.5-03:30"),
    ] {
        times.set_zone(Zone::parse(zone).unwrap());
        assert_eq!(written(|out| times.write(time_ns, out)), expected);
    }
}

#[test]
fn results_form_one_document() {
    let expected = concat!(
        r#"{"results":[{"statement_id":0,"series":["#,
        r#"{"name":"m","tags":{"h":""},"columns":["time","v"],"values":[[0,true]]},"#,
        r#"{"name":"m","tags":{"h":"a b"},"columns":["time","v"],"values":[[0,1],[1,null],[2,"a,\""]]}]},"#,
        r#"{"statement_id":1,"messages":[{"level":"warning","text":"w"}]},{"statement_id":2,"error":"e"}]}"#,
        "\n"
    );
    assert_eq!(three_results(&mut Json::new(seconds(None))), expected);
}

#[test]
fn chunks_say_what_continues() {
    let start = r#"{"results":[{"statement_id":0,"series":[{"name":"m","tags":{"h":"#;
    let expected: [&str; 5] = [
        &format!("{start}{}", r#"""},"columns":["time","v"],"values":[[0,true]]}],"partial":true}]}"#),
        &format!(
            "{start}{}",
            r#""a b"},"columns":["time","v"],"values":[[0,1],[1,null]],"partial":true}],"partial":true}]}"#
        ),
        &format!("{start}{}", r#""a b"},"columns":["time","v"],"values":[[2,"a,\""]]}]}]}"#),
        r#"{"results":[{"statement_id":1,"messages":[{"level":"warning","text":"w"}]}]}"#,
        r#"{"results":[{"statement_id":2,"error":"e"}]}"#,
    ];
    assert_eq!(three_results(&mut Json::new(seconds(Some(2)))), expected.join("\n") + "\n");
}

/// Unlike InfluxDB's, it also has the error.
#[test]
fn csv_has_a_table_for_each_statement() {
    let expected =
        "name,tags,time,v\nm,,0,true\nm,h=a\\ b,0,1\nm,h=a\\ b,1,\nm,h=a\\ b,2,\"a,\"\"\"\n\nerror\ne\n";
    assert_eq!(three_results(&mut Csv::new(seconds(None))), expected);
}

#[test]
fn only_chunks_can_report_an_error_after_rows() {
    let fail = |encoder: &mut dyn Encoder, out: &mut Vec<u8>| {
        let _ = write_series(encoder, "a", &[Value::Integer(1), Value::Float(f64::INFINITY)], out);
        encoder.fail_statement("e", out)
    };
    assert!(!fail(&mut Json::new(seconds(None)), &mut Vec::new()));
    assert!(!fail(&mut Csv::new(seconds(None)), &mut Vec::new()));
    let text = written(|out| assert!(fail(&mut Json::new(seconds(Some(9))), out)));
    let end = concat!(
        r#"[[0,1]],"partial":true}],"partial":true}]}"#,
        "\n",
        r#"{"results":[{"statement_id":0,"error":"e"}]}"#
    );
    assert!(text.trim_end().ends_with(end), "{text}");
}

#[test]
fn indenting_does_not_depend_on_the_parts() {
    let compact = br#"{"a":[1,"[\",\\"],"b":[]}"#;
    let expected = "{\n    \"a\": [\n        1,\n        \"[\\\",\\\\\"\n    ],\n    \"b\": []\n}";
    for part_bytes in [1, compact.len()] {
        let mut indenter = Indenter::default();
        let text: Vec<u8> = compact.chunks(part_bytes).flat_map(|part| indenter.indent(part)).collect();
        assert_eq!(String::from_utf8(text).unwrap(), expected);
    }
}

/// InfluxDB's bytes, except that an array of unknown length has its longest form.
#[test]
fn msgpack_has_its_lengths_and_an_error_replaces_rows() {
    let (mut encoder, mut out) = (MessagePack::new(Format::default()), Vec::new());
    encoder.begin_statement(0);
    write_series(&mut encoder, "a", &[Value::Integer(200), Value::Float(1.0)], &mut out).unwrap();
    encoder.end_statement(&[], &mut out);
    encoder.begin_statement(1);
    write_series(&mut encoder, "b", &[Value::Null], &mut out).unwrap();
    assert!(encoder.fail_statement("e", &mut out));
    assert!(out.is_empty() && encoder.held_bytes() > 0);
    encoder.finish(&mut out);
    let expected: [&[u8]; 5] = [
        b"\x81\xa7results\xdd\0\0\0\x02\x82\xacstatement_id\0\xa6series\xdd\0\0\0\x01",
        b"\x84\xa4name\xa1m\xa4tags\x81\xa1h\xa1a\xa7columns\x92\xa4time\xa1v\xa6values\xdd\0\0\0\x02",
        b"\x92\xc7\x0c\x05\0\0\0\0\0\0\0\0\0\0\0\0\xd1\0\xc8",
        b"\x92\xc7\x0c\x05\0\0\0\0\0\0\0\x01\0\0\0\0\xcb\x3f\xf0\0\0\0\0\0\0",
        b"\x81\xa5error\xa1e",
    ];
    assert_eq!(out, expected.concat());
}
