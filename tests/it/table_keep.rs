//! KEEP of a super table beside tables that keep longer.

use crate::support::{Server, tidemark};

fn values(server: &Server, table: &str) -> Vec<String> {
    server.sql(&format!("SELECT v FROM d.{table} ORDER BY v")).lines().skip(1).map(str::to_owned).collect()
}

#[test]
fn raw_rows_expire_while_totals_and_a_child_with_its_own_keep_stay() {
    let mut server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 2; USE d;
         CREATE STABLE readings (ts TIMESTAMP, v INT) TAGS (k INT);
         CREATE TABLE a USING readings TAGS (1) b USING readings TAGS (2) KEEP 365d;
         CREATE TABLE totals (ts TIMESTAMP, v INT);
         INSERT INTO a VALUES (now - 100d, 1) (now, 2) b VALUES (now - 100d, 3) totals VALUES (now - 100d, 4);
         FLUSH DATABASE d; ALTER STABLE readings KEEP 30d; TRIM DATABASE d",
    );
    server.kill();
    server.start_again();
    assert!(server.sql("SHOW CREATE STABLE d.readings").contains(" KEEP 30d"));
    // What is only hidden would return now.
    server.sql("ALTER STABLE d.readings KEEP 0");
    assert_eq!(values(&server, "readings"), ["2", "3"]);
    assert_eq!(values(&server, "totals"), ["4"]);
}

/// `a` keeps 30 days like its super table, `b` more and `c` less.
const THREE_KEEPS: &str = "CREATE DATABASE d; USE d;
    CREATE STABLE readings (ts TIMESTAMP, v INT) TAGS (k INT) KEEP 30d;
    CREATE TABLE a USING readings TAGS (1) b USING readings TAGS (2) KEEP 365d c USING readings TAGS (3) KEEP 2d";

/// Has the rows 1 to 3 from 100 days ago, and 4 to 6 from 10 days ago.
fn source() -> Server {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d; USE d; CREATE STABLE readings (ts TIMESTAMP, v INT) TAGS (k INT);
         CREATE TABLE a USING readings TAGS (1) b USING readings TAGS (2) c USING readings TAGS (3);
         INSERT INTO a VALUES (now - 100d, 1) (now - 10d, 4) b VALUES (now - 100d, 2) (now - 10d, 5)
                     c VALUES (now - 100d, 3) (now - 10d, 6)",
    );
    server
}

#[test]
fn an_import_skips_only_the_rows_that_are_too_old_for_their_child() {
    let (from, to) = (source(), Server::start());
    to.sql(THREE_KEEPS);
    let file = to.scratch().join("rows.csv");
    std::fs::write(&file, from.sql("SELECT ts, v, k, tbname AS device FROM d.readings")).unwrap();
    let flags = ["--into", "d.readings", "--tags", "k", "--name", "{device}", "--on-error", "skip"];
    let output = to.run("import", &[&[file.to_str().unwrap()], flags.as_slice()].concat());
    assert_eq!(values(&to, "readings"), ["2", "4", "5"], "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_replication_skips_only_the_rows_that_are_too_old_for_their_child() {
    let (from, to) = (source(), Server::start());
    from.sql("CREATE TOPIC all_of_d WITH META AS DATABASE d");
    to.sql(THREE_KEEPS);
    let args =
        ["replicate", "--from", from.address(), "--to", to.address(), "--topic", "all_of_d", "--until-end"];
    let output = tidemark().args(args).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(values(&to, "readings"), ["2", "4", "5"]);
}
