//! The alerts and dashboards of format 10 keep working.

use std::time::Instant;

use super::fixture::{Fixture, ROUNDS, WITHOUT_EXECUTOR};
use crate::support::PATIENCE;

#[test]
fn alerts_raise_alarms_and_dashboards_keep_their_owners() {
    let mut server = Fixture::named("format-10").unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    for round in ROUNDS {
        let sql = |sql: &str| server.sql(&sql.replace('@', round));
        sql("INSERT INTO watched_@.oven VALUES (NOW, 300)");
        let started = Instant::now();
        while !sql("SHOW ALARMS ACTIVE LIKE 'overheated_@'").contains("CRITICAL") {
            assert!(started.elapsed() < PATIENCE, "{}", sql("SHOW ALERTS"));
        }

        let definition = || sql("SHOW CREATE DASHBOARD ovens_@");
        assert!(definition().contains("second"), "{}", definition());
        let replace = format!("CREATE OR REPLACE DASHBOARD ovens_{round} AS '{{\"third\": 3}}'");
        let reader = format!("reader_{round}");
        assert!(!server.run("sql", &["-u", &reader, "-p", "Reader-pass-2", "-s", &replace]).status.success());
        sql(&replace);
        assert!(definition().contains("third"), "{}", definition());
    }
}
