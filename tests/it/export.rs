//! `tidemark export`: other programs read its files, and `tidemark import` gives the same data back.

use std::path::Path;
use std::process::Command;

use crate::support::{Server, fetch};

const COLUMNS: &str = "ts TIMESTAMP, k VARCHAR(8) COMPOSITE KEY, i INT, u BIGINT UNSIGNED, f FLOAT, `Wide name` DOUBLE, \
    b BOOL, s NCHAR(20), digits VARCHAR(10), t TIMESTAMP, de DECIMAL(30,10), bin VARBINARY(8), geo GEOMETRY(64)";

/// A database with every type, with updates and deletes that are not compacted, and with awkward names and text.
fn loaded() -> Server {
    let server = Server::start();
    server.sql(&format!(
        "CREATE DATABASE d PRECISION 'ns' VGROUPS 2; USE d; \
         CREATE STABLE m ({COLUMNS}) TAGS (site VARCHAR(12), floor SMALLINT); \
         INSERT INTO `#A b` USING m TAGS ('007', NULL) VALUES \
           (1700000000000000001, 'x', 1, 18446744073709551615, 0.1, -0.0, true, '=1+1', '12', 5, \
            '12345678901234567890.0123456789', '\\x00ff', 'POINT(1 2)') \
           (1700000000000000001, 'y', NULL, 0, NULL, 1e300, false, '', '1,200', NULL, -1.5, '', NULL) \
           (1700000000000000002, '', 3, 3, 3, 3, NULL, ' a,\"b\"\\nç ', 'NULL', 1700000000000000002, 0, NULL, NULL); \
         INSERT INTO total USING m TAGS ('', -2) (ts, k, i) VALUES (1700000000000000000, 'x', 10) \
           (1700000009000000000, 'x', 99); \
         FLUSH DATABASE d; \
         INSERT INTO total (ts, k, f) VALUES (1700000000000000000, 'x', 2.5); \
         DELETE FROM total WHERE ts = 1700000009000000000; \
         CREATE STABLE j (ts TIMESTAMP, v TINYINT) TAGS (doc JSON); \
         INSERT INTO j1 USING j TAGS ('{{\"a\":\"x, y\"}}') VALUES (1700000000000000000, -128); \
         CREATE TABLE `Plain/1` (`time` TIMESTAMP, `timezone` VARCHAR(20), data BLOB); \
         INSERT INTO `Plain/1` VALUES (1700000000000000000, 'Asia/Tokyo', '\\x0102'); \
         CREATE TABLE empty (ts TIMESTAMP, v INT)"
    ));
    server
}

/// Returns the exit status and stderr.
fn run(server: &Server, command: &str, args: &[&str]) -> (i32, String) {
    let output = server.run(command, args);
    (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
}

fn succeed(server: &Server, command: &str, args: &[&str]) -> String {
    let (status, stderr) = run(server, command, args);
    assert_eq!(status, 0, "{command} {args:?}: {stderr}");
    stderr
}

fn path(server: &Server, name: &str) -> String {
    server.scratch().join(name).display().to_string()
}

fn content(server: &Server, database: &str) -> String {
    server.sql(&format!(
        "USE {database}; DESCRIBE m; DESCRIBE j; DESCRIBE `Plain/1`; DESCRIBE empty; \
         SELECT tbname, * FROM m ORDER BY tbname, ts, k; SELECT tbname, * FROM j; SELECT * FROM `Plain/1`; \
         SELECT * FROM empty"
    ))
}

#[test]
fn a_database_comes_back_with_its_types_keys_and_tags() {
    let server = loaded();
    for format in ["parquet", "csv"] {
        let dir = path(&server, format);
        assert_eq!(succeed(&server, "export", &["d", "--to", &dir, "--format", format]), "rows=6 files=4\n");
        let copy = format!("from_{format}");
        succeed(&server, "import", &[&dir, "--into", &copy, "--tz", "Asia/Tokyo"]);
        assert_eq!(content(&server, &copy), content(&server, "d"), "{format}");
    }
    std::fs::remove_file(path(&server, "csv/m.csv")).unwrap();
    let (status, stderr) = run(&server, "import", &[&path(&server, "csv"), "--into", "partial"]);
    assert!(status == 1 && stderr.contains("m.csv"), "{stderr}");
    assert!(!server.sql("SHOW DATABASES").contains("partial"));
}

#[test]
fn a_new_database_gets_the_default_policy_and_an_existing_one_a_note() {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1 DEFAULT_POLICY 'One Year'; CREATE DATABASE earlier VGROUPS 1; \
         CREATE TABLE d.t (ts TIMESTAMP, v INT); INSERT INTO d.t VALUES (NOW, 1)",
    );
    let (dir, option) = (path(&server, "out"), "DEFAULT_POLICY 'One Year'");
    succeed(&server, "export", &["d", "--to", &dir]);
    for (database, is_named) in [("fresh", true), ("earlier", false)] {
        let stderr = succeed(&server, "import", &[&dir, "--into", database]);
        assert!(stderr.contains(option), "{stderr}");
        assert_eq!(server.sql(&format!("SHOW CREATE DATABASE {database}")).contains(option), is_named);
    }
}

#[test]
fn a_new_table_gets_its_own_keep_unless_the_export_is_old() {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1; USE d; CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT) KEEP 36h; \
         CREATE TABLE a USING s TAGS (1) b USING s TAGS (2); ALTER TABLE a KEEP 90d; \
         CREATE TABLE n (ts TIMESTAMP, v INT) KEEP 40d; \
         INSERT INTO a VALUES (NOW - 50d, 1) b VALUES (NOW, 2) n VALUES (NOW, 3)",
    );
    let keeps = |database: &str| {
        server.sql(&format!(
            "SELECT `keep` FROM information_schema.ins_stables WHERE db_name = '{database}'; \
             SELECT table_name, `keep` FROM information_schema.ins_tables WHERE db_name = '{database}' ORDER BY 1; \
             SELECT COUNT(*) FROM {database}.s"
        ))
    };
    for format in ["parquet", "csv"] {
        let (dir, copy) = (path(&server, format), format!("from_{format}"));
        succeed(&server, "export", &["d", "--to", &dir, "--format", format]);
        succeed(&server, "import", &[&dir, "--into", &copy]);
        assert_eq!(keeps(&copy), keeps("d"), "{format}");
    }

    let (file, schema) = (path(&server, "csv/n.csv"), path(&server, "csv/n.csv.schema.json"));
    server.sql("CREATE TABLE d.existing (ts TIMESTAMP, v INT)");
    succeed(&server, "import", &[&file, "--into", "d.existing"]);
    let older = std::fs::read_to_string(&schema).unwrap().replace("\"exported_s\": ", "\"exported_s\": -");
    std::fs::write(&schema, older).unwrap();
    assert!(succeed(&server, "import", &[&file, "--into", "d.archive"]).contains("more than a day"));
    for table in ["existing", "archive"] {
        assert!(!server.sql(&format!("SHOW CREATE TABLE d.{table}")).contains("KEEP"), "{table}");
    }
}

#[test]
fn a_child_table_and_a_query_come_back() {
    let server = loaded();
    let (child, result) = (path(&server, "child.parquet"), path(&server, "result.csv"));
    succeed(&server, "export", &["d.total", "--to", &child]);
    succeed(&server, "import", &[&child, "--into", "copy.m"]);
    let rows = |database| server.sql(&format!("SELECT tbname, * FROM {database}.m WHERE tbname = 'total'"));
    assert_eq!(rows("copy"), rows("d"));

    let empty = path(&server, "no-rows.csv");
    succeed(&server, "export", &["--query", "SELECT ts, digits FROM d.m WHERE k = 'none'", "--to", &empty]);
    assert!(succeed(&server, "import", &[&empty, "--into", "copy.no_rows"]).contains("written=0"));

    let sql = "SELECT ts, de, de, digits FROM m WHERE k = 'x' ORDER BY ts";
    succeed(&server, "export", &["-d", "d", "--query", sql, "--to", &result]);
    succeed(&server, "import", &[&result, "--into", "copy.q"]);
    let expected = server.sql("SELECT ts, de, de AS de_2, digits FROM d.m WHERE k = 'x' ORDER BY ts");
    assert_eq!(server.sql("SELECT * FROM copy.q"), expected);
    let piped = server.run("export", &["-d", "d", "--query", sql, "--to", "-"]);
    assert_eq!(String::from_utf8(piped.stdout).unwrap(), expected);

    std::fs::write(&result, "ts,v\n2026-01-01 00:00:00,1\n").unwrap();
    let stderr = succeed(&server, "import", &[&result, "--into", "copy.edited"]);
    assert!(stderr.contains("the file has other columns") && stderr.contains("written=1"), "{stderr}");
}

#[test]
fn a_refused_or_failed_export_changes_nothing() {
    let server = loaded();
    let dir = server.scratch().join("out");
    std::fs::create_dir(&dir).unwrap();
    let (kept, new) = (path(&server, "out/kept.parquet"), path(&server, "out/new.csv"));
    std::fs::write(&kept, "earlier").unwrap();
    let failing = "SELECT 1 / (i - i) FROM d.m";
    for (args, expected) in [
        (&["d.m", "--to", &kept][..], "--overwrite"),
        (&["d", "--to", &path(&server, "out")], "is not empty"),
        (&["d", "--to", &kept], "is not a directory"),
        (&["d.m", "--to", &path(&server, "out/x.txt")], "--format"),
        (&["d.m", "--to", &path(&server, "out/missing/x.csv")], "cannot write the export"),
        (&["d.nothing", "--to", &new], "does not exist"),
        (&["nothing", "--to", &path(&server, "out/dir")], "not exist"),
        (&["information_schema", "--to", &path(&server, "out/dir")], "only system tables"),
        (&["--query", "DROP DATABASE d", "--to", &new], "not a query"),
        (&["--query", failing, "--dialect", "standard", "--to", &kept, "--overwrite"], "zero"),
    ] {
        let (status, stderr) = run(&server, "export", args);
        assert!(status == 1 && stderr.contains(expected), "{args:?}: {stderr}");
    }
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 1);
    assert_eq!(std::fs::read_to_string(&kept).unwrap(), "earlier");
    assert_eq!(succeed(&server, "export", &["d.m", "--to", &kept, "--overwrite"]), "rows=4 files=1\n");
}

#[test]
fn unusual_names_and_times_come_back() {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1; USE d; \
         CREATE STABLE a (ts TIMESTAMP, `tbname` VARCHAR(4)) TAGS (g INT); \
         CREATE STABLE b (ts TIMESTAMP, v INT) TAGS (`tbname` INT); \
         INSERT INTO a1 USING a TAGS (1) VALUES (NOW, 'same') a2 USING a TAGS (1) VALUES (NOW, 'same') \
           b1 USING b TAGS (7) VALUES (NOW, 1); \
         CREATE TABLE marked (`\u{feff}ts` TIMESTAMP, v TINYINT); INSERT INTO marked VALUES (NOW, 1); \
         CREATE TABLE quoted (`t,s` TIMESTAMP, `a,b` VARCHAR(4)); \
         INSERT INTO quoted VALUES (NOW, 'x,y') (NOW + 1s, 'NA'); \
         CREATE TABLE times (ts TIMESTAMP, t TIMESTAMP); \
         INSERT INTO times VALUES (NOW, 253402300800001) (NOW + 1s, -62167219200001) (NOW + 2s, -62167219200000) \
           (NOW + 3s, 9223372036854775807) (NOW + 4s, -40000000000000)",
    );
    let content = |database: &str| {
        ["a", "b", "marked", "quoted", "times"].map(|table| {
            server.sql(&format!(
                "DESCRIBE {database}.{table}; SELECT tbname, * FROM {database}.{table} ORDER BY 1, 2"
            ))
        })
    };
    for format in ["parquet", "csv"] {
        let (dir, copy) = (path(&server, &format!("d.{format}")), format!("from_{format}"));
        succeed(&server, "export", &["d", "--to", &dir]);
        assert!(Path::new(&format!("{dir}/a.{format}")).is_file());
        succeed(&server, "import", &[&dir, "--into", &copy]);
        assert_eq!(content(&copy), content("d"), "{format}");
    }
}

#[test]
#[ignore = "extended suite: slow without optimization"]
fn extended_a_table_whose_tags_exceed_the_column_limit_comes_back() {
    let server = Server::start();
    let columns: Vec<_> = (1..4_096).map(|number| format!("c{number} BOOL")).collect();
    server.sql(&format!(
        "CREATE DATABASE d VGROUPS 1; CREATE STABLE d.`Wide` (ts TIMESTAMP, {}) TAGS (g INT); \
         INSERT INTO d.child USING d.`Wide` TAGS (7) (ts, c4095) VALUES (NOW, true)",
        columns.join(", ")
    ));
    let file = path(&server, "wide.csv");
    succeed(&server, "export", &["d.`Wide`", "--to", &file]);
    succeed(&server, "import", &[&file, "--into", "copy.w"]);
    assert_eq!(server.sql("SELECT tbname, g, c1, c4095 FROM copy.w").lines().last(), Some("child,7,,true"));
}

#[test]
fn an_export_that_an_editor_saved_again_is_read() {
    let server = loaded();
    let dir = path(&server, "csv");
    succeed(&server, "export", &["d", "--to", &dir, "--format", "csv"]);
    let marked =
        |name: &str| format!("\u{feff}{}", std::fs::read_to_string(name).unwrap().replace('\n', "\r\n"));
    let (index, schema) = (format!("{dir}/tidemark-export.json"), format!("{dir}/m.csv.schema.json"));
    std::fs::write(&index, marked(&index)).unwrap();
    std::fs::write(&schema, marked(&schema).encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    succeed(&server, "import", &[&dir, "--into", "copy"]);
    assert_eq!(content(&server, "copy"), content(&server, "d"));

    let file = format!("{dir}/m.csv");
    std::fs::write(&file, "ts;i;tbname;site;floor\n2026-01-01 00:00:00;1;a;x;2\n").unwrap();
    for flags in [&[][..], &["--delimiter", ";"]] {
        let stderr =
            succeed(&server, "import", &[&[file.as_str(), "--into", "copy.n", "--dry-run"], flags].concat());
        assert!(stderr.contains("to keep the child tables, pass --tags site,floor"), "{stderr}");
    }
}

const DUCKDB: &str = r#"
import sys, duckdb
file = duckdb.read_parquet(sys.argv[1] + ".parquet")
assert len(duckdb.sql("select columns(*)::varchar from file").fetchall()) == 4
print(duckdb.sql("select tbname, site, floor, k, i, f, u, de::varchar, epoch_ns(ts) from file where k = 'x' order by ts").fetchall())
text = duckdb.read_csv(sys.argv[1] + ".csv")
print(duckdb.sql("select count(*), sum(i), count(distinct tbname) from text").fetchall())
"#;

const PYARROW: &str = r#"
import sys, pyarrow.parquet as pq
table = pq.read_table(sys.argv[1] + ".parquet").sort_by([("ts", "ascending"), ("k", "ascending")])
table.validate(full=True)
print(table.schema.field("ts").type, table.select(["tbname", "i", "bin"]).to_pydict())
"#;

#[test]
#[ignore = "real clients: needs Python, DuckDB and pyarrow; run tests/clients/run"]
fn duckdb_and_pyarrow_read_merged_rows_with_tags() {
    let server = loaded();
    let stem = path(&server, "m");
    for extension in ["parquet", "csv"] {
        succeed(&server, "export", &["d.m", "--to", &format!("{stem}.{extension}")]);
    }
    let output = |python: &Path, script| {
        let output = Command::new(python).args(["-c", script, &stem]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let current = fetch(&["python"]);
    for python in [&current, &fetch(&["python", "requirements-duckdb-1.4.txt"])] {
        let expected = "[('total', '', -2, 'x', 10, 2.5, None, None, 1700000000000000000), \
            ('#A b', '007', None, 'x', 1, 0.10000000149011612, 18446744073709551615, \
            '12345678901234567890.0123456789', 1700000000000000001)]\n[(4, 14, 2)]\n";
        assert_eq!(output(python, DUCKDB), expected);
    }
    let expected = "timestamp[ns] {'tbname': ['total', '#A b', '#A b', '#A b'], 'i': [10, 1, None, 3], \
        'bin': [None, b'\\x00\\xff', b'', None]}\n";
    assert_eq!(output(&current, PYARROW), expected);
}
