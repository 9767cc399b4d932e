//! KEEP of a super table beside tables that keep longer.

use crate::support::Server;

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
