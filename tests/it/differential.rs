//! Seeded differential tests. `tests/clients/differential/` has the generators and the references.

use crate::support::{Server, pytest};

const STANDARD_SQL: &str = "differential/test_standard_sql.py";
const DIALECT: &str = "differential/test_dialect.py";

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn standard_sql_matches_duckdb() {
    pytest(&Server::start(), STANDARD_SQL);
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn windows_and_time_series_functions_match_plain_loops() {
    pytest(&Server::start(), DIALECT);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Python; run tests/clients/run"]
async fn both_modes_match_on_three_nodes() {
    let cluster = crate::support::Cluster::start().await;
    for (node, file) in [(2, STANDARD_SQL), (3, DIALECT)] {
        crate::support::pytest_with(cluster.node(node), file, &[("TIDEMARK_TEST_CLUSTER", "1".as_ref())]);
    }
}
