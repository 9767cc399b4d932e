//! The output of `sql` and `subscribe` imports back unchanged.

use super::Fixture;

fn export(f: &Fixture, query: &str, args: &[&str]) -> String {
    let output = f.server.run("sql", &[&["-s", query], args].concat());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn an_export_restores_children_types_and_empty_text() {
    let f = Fixture::new();
    let columns = "(ts TIMESTAMP, note VARCHAR(8), wide NCHAR(4), raw VARBINARY(8), g GEOMETRY(64), ok BOOL, \
                   i TINYINT, u BIGINT UNSIGNED, f FLOAT, x DOUBLE, seen TIMESTAMP)";
    for (table, tags, names, tag_values) in [
        ("s", "a FLOAT, b VARCHAR(4), c VARBINARY(2), e TIMESTAMP", "a,b,c,e", "0.1, '', '\\x01', 5"),
        ("j", "a JSON", "a", "'{\"k\":\"v\",\"n\":1.5}'"),
    ] {
        let create = |database: &str| format!("CREATE STABLE {database}.{table} {columns} TAGS ({tags})");
        f.server.sql(&format!(
            "{}; INSERT INTO d.`-Pump {table}` USING d.{table} TAGS ({tag_values}) VALUES \
             ('2026-01-25', '', ' 水\\n', '\\x00ff', 'POINT(1 2)', true, -128, 18446744073709551615, 0.1, 1e300, -1) \
             ('2026-01-26', NULL, 'NULL', '', NULL, NULL, NULL, NULL, NULL, 1.125, NULL)",
            create("d")
        ));
        let all = |database: &str, format| {
            export(&f, &format!("SELECT tbname, * FROM {database}.{table}"), &["-o", format])
        };
        for format in ["csv", "json"] {
            let copy = format!("{table}_{format}");
            f.server.sql(&format!("CREATE DATABASE {copy} KEEP 36500 VGROUPS 1; {}", create(&copy)));
            // The second import finds the child and compares its tags.
            for name in [&["--name", "{tbname}"][..], &[]] {
                f.load_into(
                    &format!("{copy}.{table}"),
                    all("d", format),
                    &[&["--tags", names], name].concat(),
                )
                .says(&["rows=2 written=2"]);
            }
            assert_eq!(all(&copy, "json"), all("d", "json"));
        }
    }
    let delivered = f.subscribe("SELECT ts, note FROM d.s", 2, &[]);
    f.load(delivered, &[]).has("LENGTH(note)", &["0", ""]);
}

#[test]
fn empty_quotes_are_null_if_every_cell_is_quoted() {
    Fixture::new()
        .load("\"ts\",\"v\"\n\"2026-01-25\",\"\"\n\"2026-01-26\",\"a\"\n", &[])
        .has("COUNT(v)", &["1"]);
}

#[test]
fn formulas_are_exported_as_text_and_imported_back() {
    let f = Fixture::new();
    let table = f.create("(ts TIMESTAMP, `=a` VARCHAR(9), n INT)");
    let texts = ["=1+1", "+1", "-5", "@a,b", "''=x", "''tis"];
    let rows: String =
        texts.iter().zip(10..).map(|(text, day)| format!("('2026-01-{day}', '{text}', -5)")).collect();
    f.server.sql(&format!("INSERT INTO {table} VALUES {rows}"));
    let query = format!("SELECT `=a`, n FROM {table}");
    for (flag, expected) in [
        (&[][..], "'=a,n '=1+1,-5 '+1,-5 '-5,-5 \"'@a,b\",-5 ''=x,-5 'tis,-5 "),
        (&["--raw-text"], "=a,n =1+1,-5 +1,-5 -5,-5 \"@a,b\",-5 '=x,-5 'tis,-5 "),
    ] {
        let csv = [&["-o", "csv"], flag].concat();
        assert_eq!(export(&f, &query, &csv).replace("\r\n", " "), expected);
        assert_eq!(f.subscribe(&query, texts.len(), flag).replace("\r\n", " "), expected);
        let all = |table: &str, args: &[&str]| export(&f, &format!("SELECT * FROM {table}"), args);
        let copy = f.load(all(&table, &csv), flag);
        assert_eq!(all(&copy.table, &["-o", "json"]), all(&table, &["-o", "json"]));
    }
}

#[test]
fn metadata_lines_start_no_formula_and_stay_json() {
    let f = Fixture::new();
    let table = f.create("(ts TIMESTAMP, v INT) TAGS (site VARCHAR(16))");
    f.server.sql(&format!(
        "CREATE TOPIC m WITH META AS DATABASE d; CREATE TABLE d.c USING {table} TAGS ('a,=1+1,'); INSERT INTO d.c VALUES (NOW, 1)"
    ));
    let events = |flags: &[&str]| {
        let args =
            ["m", "--from", "earliest", "-o", "csv", "--with-meta", "--limit", "1", "--timeout", "20s"];
        let text = String::from_utf8(f.server.run("subscribe", &[&args, flags].concat()).stdout).unwrap();
        let json = text.lines().filter_map(|line| line.strip_prefix("Meta: "));
        let events: Vec<serde_json::Value> = json.map(|json| serde_json::from_str(json).unwrap()).collect();
        (text.contains(",=1+1"), events)
    };
    let (has_formula, raw) = events(&["-g", "a", "--raw-text"]);
    assert!(has_formula);
    assert_eq!(events(&["-g", "b"]), (false, raw));
}
