//! `tidemark import`: which column is the time, how files are written, and that no digit is lost in silence.

use super::import;
use crate::support::Server;

#[test]
fn numbers_since_1970_are_found_as_the_time() {
    let server = Server::start();
    let text = "id,at,v\n1,1700000000000,1.5\n2,1700000001000,2.5\n";
    let (status, said) = import(&server, "ms.csv", text, &["--into", "a.t"]);
    assert_eq!(status, 0, "{said}");
    assert!(said.contains("created database a: PRECISION 'ms'"), "{said}");
    assert!(server.sql("SELECT at, id FROM a.t").contains("2023-11-14T22:13:20.000Z,1"));
    // The same instants in other units, into the same database.
    let seconds = "id,at,v\n3,1700000002,3.5\n";
    assert_eq!(import(&server, "s.csv", seconds, &["--into", "a.t"]).0, 0);
    let us = "id,at,v\n4,1700000003000000,4.5\n";
    assert_eq!(import(&server, "us.csv", us, &["--into", "a.t"]).0, 0);
    let last = server.sql("SELECT at, id FROM a.t WHERE id >= 3");
    assert!(last.contains("22:13:22.000Z,3") && last.contains("22:13:23.000Z,4"), "{last}");
    // A database made for nanoseconds.
    let ns = "at,v\n1700000000000000001,1\n";
    assert!(import(&server, "ns.csv", ns, &["--into", "b.t"]).1.contains("PRECISION 'ns'"));
    assert!(server.sql("SELECT at FROM b.t").contains("20.000000001Z"));
}

#[test]
fn a_named_time_column_wins_over_what_looks_like_one() {
    let server = Server::start();
    let text = "seen,n\n2024-01-01 00:00:00,1700000000000\n";
    assert_eq!(import(&server, "f.csv", text, &["--into", "a.t", "--ts", "n"]).0, 0);
    assert!(server.sql("DESCRIBE a.t").starts_with("field,type"), "a table");
    assert!(server.sql("SELECT n, seen FROM a.t").contains("2023-11-14T22:13:20.000Z,2024-01-01 00:00:00"));
}

#[test]
fn no_column_with_a_time_is_told_with_the_columns_there_are() {
    let server = Server::start();
    let (status, said) = import(&server, "f.csv", "a,b\n1,x\n", &["--into", "a.t"]);
    assert_eq!(status, 1);
    assert!(said.contains("columns=a,b") && said.contains("--ts"), "{said}");
    assert!(!server.sql("SHOW DATABASES").lines().any(|name| name == "a"), "nothing was made");
    let args = ["--into", "a.t", "--delimiter", ","];
    let (status, said) = import(&server, "g.csv", "ts;v\n2024-01-01;1\n", &args);
    assert_eq!(status, 1);
    assert!(said.contains("--delimiter"), "{said}");
}

#[test]
fn lines_of_one_instant_are_told_apart_by_a_composite_key() {
    let server = Server::start();
    server.sql("CREATE DATABASE a KEEP 36500; CREATE TABLE a.t (at TIMESTAMP, k INT PRIMARY KEY, v INT)");
    let text = "at,k,v\n1700000000000,2,1\n1700000000000,1,2\n1700000000000,2,3\n";
    let (status, said) = import(&server, "f.csv", text, &["--into", "a.t"]);
    assert_eq!(status, 0, "{said}");
    assert_eq!(server.sql("SELECT k, v FROM a.t").lines().collect::<Vec<_>>(), ["k,v", "1,2", "2,3"]);
    let (status, said) = import(&server, "g.csv", "at,k,v\n1700000000000,,9\n", &["--into", "a.t"]);
    assert_eq!(status, 1);
    assert!(said.contains("0x267b") && said.contains("line=2"), "{said}");
}

#[test]
fn a_first_line_that_does_not_read_leaves_nothing_behind() {
    let server = Server::start();
    let text = "ts,h,v\n2024-01-01,a,ERR\n2024-01-02,a,1\n2024-01-03,a,2\n";
    for args in [&["--into", "fresh.t"][..], &["--into", "fresh.s", "--tags", "h"]] {
        let (status, said) = import(&server, "na.csv", text, args);
        assert_eq!(status, 1);
        assert!(said.contains("line=2 column=v value=ERR"), "{said}");
        assert!(!said.contains("created") && !server.sql("SHOW DATABASES").contains("fresh"), "{said}");
    }
    server.sql("CREATE DATABASE d KEEP 36500");
    assert_eq!(import(&server, "na.csv", text, &["--into", "d.t"]).0, 1);
    assert!(!server.sql("SHOW d.TABLES").lines().any(|name| name == "t"), "nor in a database that is there");
    let (status, said) = import(&server, "na.csv", text, &["--into", "fresh.t", "--null", "ERR"]);
    assert_eq!(status, 0, "{said}");
    // What comes to nothing later is said.
    let bad = "ts,v\nsoon,1\n";
    let args = ["--into", "d.none", "--ts", "ts", "--on-error", "skip"];
    let (_, said) = import(&server, "bad.csv", bad, &args);
    assert!(said.contains("d.none was created and is empty"), "{said}");
}

#[test]
fn other_delimiters_and_a_chosen_precision() {
    let server = Server::start();
    let text = "ts;v;s\n2024-01-01 00:00:00.123456;1;a,b\n";
    let args = ["--into", "a.t", "--delimiter", ";", "--precision", "ns"];
    let (status, said) = import(&server, "f.csv", text, &args);
    assert_eq!(status, 0, "{said}");
    assert!(said.contains("PRECISION 'ns'"), "{said}");
    assert_eq!(server.sql("SELECT * FROM a.t"), "ts,v,s\r\n2024-01-01T00:00:00.123456000Z,1,\"a,b\"\r\n");
    let tabs =
        import(&server, "g.tsv", "ts\tv\n2024-01-01\t7\n", &["--into", "a.tabs", "--delimiter", "tab"]);
    assert_eq!(tabs.0, 0, "{}", tabs.1);
    // The database is there: what it has cannot be chosen any more.
    for table in ["a.t", "a.new"] {
        let (status, said) =
            import(&server, "f.csv", text, &["--into", table, "--delimiter", ";", "--precision", "us"]);
        assert_eq!(status, 1);
        assert!(said.contains("has precision=ns"), "{said}");
    }
    assert!(!server.sql("SHOW a.TABLES").contains("new"), "nothing was made");
}

#[test]
fn a_time_is_refused_rather_than_cut() {
    let server = Server::start();
    server.sql("CREATE DATABASE d KEEP 36500; CREATE TABLE d.n (ts TIMESTAMP, v BIGINT)");
    let text = "ts,v\n2024-01-01 00:00:00.123,1\n2024-01-01 00:00:00.1234,2\n2024-01-01 00:00:00.1240,3\n";
    let (status, said) = import(&server, "f.csv", text, &["--into", "d.n", "--on-error", "skip"]);
    assert_eq!(status, 0);
    assert!(said.contains("line=3 column=ts") && said.contains("more digits"), "{said}");
    assert!(said.contains("rows=3 written=2 skipped=1"), "{said}");
    let us = "ts,v\n1700000000000001,1\n";
    let (status, said) = import(&server, "g.csv", us, &["--into", "d.n"]);
    assert_eq!(status, 1);
    assert!(said.contains("has microseconds") && said.contains("written=0"), "{said}");
    assert_eq!(server.sql("SELECT v FROM d.n"), "v\r\n1\r\n3\r\n");
}

#[test]
fn lines_that_repeat_an_instant_are_told_apart_from_rows() {
    let server = Server::start();
    let text = "ts,h,v\n2024-01-01,a,1\n2024-01-01,a,2\n2024-01-01,b,3\n2024-01-02,a,4\n";
    let (status, said) = import(&server, "f.csv", text, &["--into", "d.s", "--tags", "h"]);
    assert_eq!(status, 0, "{said}");
    assert!(said.contains("repeats=1") && said.ends_with("rows=4 written=4 skipped=0\n"), "{said}");
    assert_eq!(server.sql("SELECT SUM(v), COUNT(*) FROM d.s").lines().last(), Some("9,3"));
}

#[test]
fn what_a_spreadsheet_writes_is_read_as_it_is_said() {
    let server = Server::start();
    let text = "Zeit;Zähler;Wert\n19.12.2026 14:05;0017;12,5\n19.12.2026 14:05;17;7\n";
    let format = ["--time-format", "%d.%m.%Y %H:%M"];
    let args =
        [&["--into", "d.s", "--tags", "Zähler", "--decimal", ",", "--tz", "+01:00"], &format[..]].concat();
    let (status, said) = import(&server, "f.csv", text, &args);
    assert_eq!(status, 0, "{said}");
    assert!(
        said.contains("created table d.s (`Zeit` TIMESTAMP, `Wert` DOUBLE) TAGS (`Zähler` VARCHAR(16))"),
        "{said}"
    );
    let rows = server.sql("SELECT `Zähler`, `Zeit`, `Wert` FROM d.s ORDER BY `Wert`");
    let rows: Vec<_> = rows.lines().skip(1).collect();
    assert_eq!(rows, ["17,2026-12-19T13:05:00.000Z,7", "0017,2026-12-19T13:05:00.000Z,12.5"]);
    // Into a table that is there, the line tells.
    let (status, said) =
        import(&server, "g.csv", "ts,v\n2026-12-19,\"1,5\"\n", &["--into", "d.n", "--decimal", "."]);
    assert!(status == 0 && server.sql("SELECT v FROM d.n").contains("1,5"), "{said}");
    server.sql("CREATE TABLE d.f (ts TIMESTAMP, v DOUBLE)");
    let (status, said) =
        import(&server, "g.csv", "ts,v\n2026-12-19,\"1,5\"\n", &["--into", "d.f", "--decimal", "."]);
    assert!(status == 1 && said.contains("line=2 column=v") && said.contains("--decimal ,"), "{said}");
}

#[test]
fn devices_that_were_taken_for_one_are_told_apart_by_tags() {
    let server = Server::start();
    let text = "ts,h,v\n2024-01-01,a,1\n2024-01-01,b,2\n";
    let (status, said) = import(&server, "f.csv", text, &["--into", "d.t"]);
    assert!(status == 1 && said.contains("repeats=1; pass --tags h;") && !said.contains("created"), "{said}");
    let (status, said) = import(&server, "f.csv", text, &["--into", "d.t", "--tags", "h"]);
    assert!(
        status == 0 && said.ends_with("rows=2 written=2 skipped=0\n") && !said.contains("repeats"),
        "{said}"
    );
}

#[test]
fn what_loggers_write_loses_nothing_in_silence() {
    let server = Server::start();
    // Date and time apart, an address as a tag, a delimiter at each line's end, several texts for nothing.
    let text = "Date,Time,ip,v,\n2026-01-01,10:00,10.0.0.1,N/A,\n2026-01-01,11:00,10.0.0.1,-,\n\n2026-01-01,12:00,10.0.0.2,7,\n";
    let args = ["--into", "d.s", "--ts", "Date,Time", "--tags", "ip", "--null", "N/A", "--null", "-"];
    let (status, said) = import(&server, "f.csv", text, &args);
    assert!(status == 0 && said.ends_with("rows=3 written=3 skipped=0\n"), "{said}");
    let rows = server.sql("SELECT tbname, `Date`, v FROM d.s ORDER BY `Date`");
    let rows: Vec<_> = rows.lines().skip(1).collect();
    assert_eq!(
        rows,
        [
            "s_10_0_0_1,2026-01-01T10:00:00.000Z,",
            "s_10_0_0_1,2026-01-01T11:00:00.000Z,",
            "s_10_0_0_2,2026-01-01T12:00:00.000Z,7"
        ]
    );
    let refused = |text: &str, args: &[&str], how: &str| {
        let (status, said) = import(&server, "g.csv", text, args);
        assert!(status == 1 && said.contains(how), "{said}");
    };
    refused("7,1\n8,2\n", &["--into", "d.n"], "not a column name");
    server.sql("CREATE STABLE d.k (ts TIMESTAMP, v INT) TAGS (sn INT, site VARCHAR(9))");
    refused(
        "ts,sn,site,v\n2026-01-01,017,a,1\n",
        &["--into", "d.k", "--tags", "sn,site"],
        "lose its leading zeros",
    );
    refused(
        "ts,sn,site,v\n2026-01-01,17,a,1\n",
        &["--into", "d.k", "--tags", "sn"],
        "--tags does not name site",
    );
    refused(
        "ts,sn,site,v\n1999-01-01,17,a,1\n",
        &["--into", "d.k", "--tags", "sn,site"],
        "ALTER DATABASE .. KEEP for older rows, or raise the table's own KEEP; if a stream reads the table",
    );
    // Which of two times it is, is said.
    let (status, said) = import(&server, "h.csv", "ts,at,v\n2025-01-01,2026-01-01,1\n", &["--into", "d.h"]);
    assert!(status == 0 && said.contains("time=ts") && said.contains("--ts selects another: at"), "{said}");
}

#[test]
fn a_file_without_a_device_column_goes_into_a_child_table() {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE a; CREATE STABLE a.obs (ts TIMESTAMP, temp INT) TAGS (station VARCHAR(9)); \
         CREATE TABLE a.`graz.1` USING a.obs TAGS ('graz') a.graz_1 USING a.obs TAGS ('other')",
    );
    let text = "ts,temp,rain\n2026-10-01 00:00,5.5,2\n";
    let (status, said) = import(&server, "f.csv", text, &["--into", "a.`graz.1`"]);
    assert!(status == 0 && !said.contains("created table"), "{said}");
    assert_eq!(server.sql("SELECT station, temp, rain FROM a.obs").trim(), "station,temp,rain\r\ngraz,5.5,2");
}

#[test]
fn a_later_file_may_lack_a_tag_and_is_told_what_it_overwrites() {
    let server = Server::start();
    let load = |rows: &str, into: &str| {
        let tags: &[&str] = if into == "a.pm" { &["--tags", "sensor"] } else { &[] };
        import(&server, "f.csv", format!("ts,sensor,v\n{rows}"), &[&["--into", into], tags].concat())
    };
    assert_eq!(load("2026-10-01 00:00,s1,55\n", "a.pm").0, 0);
    server.sql("ALTER STABLE a.pm ADD TAG node VARCHAR(9); ALTER TABLE a.pm_s1 SET TAG node = 'esp'");
    let (status, said) = load("2026-10-01 00:00,s1,55\n2026-10-01 00:00,s2,7\n", "a.pm");
    assert!(status == 0 && said.contains("the file has no node") && !said.contains("overwrite"), "{said}");
    let (_, said) = load("2026-10-01 00:00,s1,20\n2026-10-01 01:00,s1,21\n", "a.pm");
    assert!(said.contains("1 of the first 2 lines overwrite stored values, such as v=55 with 20"), "{said}");
    let counts =
        server.sql("SELECT tbname, node, COUNT(*) AS n FROM a.pm GROUP BY tbname, node ORDER BY tbname");
    assert_eq!(counts.trim(), "tbname,node,n\r\npm_s1,esp,2\r\npm_s2,,1");
    let (status, said) = load("2026-10-02 00:00,s1,1\n", "a.pm_s1");
    assert!(status == 1 && said.contains("import into a.pm,"), "{said}");
    server.sql("CREATE TABLE a.other USING a.pm TAGS ('s1', 'esp2')");
    let (status, said) = load("2026-10-02 00:00,s1,1\n", "a.pm");
    assert!(status == 1 && said.contains("several child tables: other, pm_s1"), "{said}");
}
