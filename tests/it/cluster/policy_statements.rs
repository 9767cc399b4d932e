//! InfluxQL's statements on retention policies before and after an upgrade is finalized.

use super::post;
use crate::support::{Cluster, query};

const NOT_FINALIZED: &str = "error[0x6f35]";

#[tokio::test(flavor = "multi_thread")]
async fn a_second_duration_waits_for_the_upgrade() {
    let cluster = Cluster::start_at_previous_level().await;
    let send = |text: &str| post(cluster.node(2), &format!("/query?db=d&q={}", text.replace(' ', "+")), "");
    let accept = |text: &str| {
        let response = send(text);
        assert!(response.contains("statement_id") && !response.contains("\"error\""), "{text}: {response}");
        response
    };
    let week = "CREATE RETENTION POLICY week ON d DURATION 7d REPLICATION 1 DEFAULT";
    accept("CREATE DATABASE d");
    for text in [week, week, "CREATE DATABASE d WITH DURATION 7d NAME week"] {
        assert!(accept(text).contains("for 21d, not 7d"), "{text}");
    }
    accept("ALTER RETENTION POLICY week ON d DURATION 60d DEFAULT");
    accept("ALTER RETENTION POLICY week ON d DURATION 40d");
    for policy in ["week", "year"] {
        post(cluster.node(2), &format!("/write?db=d&rp={policy}"), "m v=1");
    }
    accept("ALTER RETENTION POLICY week ON d DURATION 50d");
    let listed = r#"[["week","1200h0m0s","168h0m0s",3,true],["year","1200h0m0s","168h0m0s",3,false]]"#;
    let waiting = [
        "CREATE DATABASE d WITH DURATION 30d NAME week",
        "CREATE RETENTION POLICY week ON d DURATION 30d REPLICATION 1",
        "CREATE RETENTION POLICY day ON d DURATION 1d REPLICATION 1",
        "CREATE RETENTION POLICY new ON d DURATION INF REPLICATION 1 DEFAULT",
        "ALTER RETENTION POLICY week ON d DURATION 7d",
        "ALTER RETENTION POLICY year ON d DURATION 52w",
        "DROP RETENTION POLICY year ON d",
    ];
    for text in waiting {
        let response = send(text);
        assert!(response.contains(NOT_FINALIZED), "{text}: {response}");
        let shown = accept("SHOW RETENTION POLICIES");
        assert!(shown.contains(listed), "{text}: {shown}");
    }

    query(&cluster.connect_to(2).await, "FINALIZE UPGRADE").await;
    for text in waiting {
        accept(text);
    }
    accept("CREATE DATABASE e WITH DURATION 2d");
    let shown =
        post(cluster.node(3), "/query?q=SHOW+RETENTION+POLICIES+ON+d;SHOW+RETENTION+POLICIES+ON+e", "");
    let listed = r#"[["week","168h0m0s","168h0m0s",3,false],["day","24h0m0s","1h0m0s",1,false],["new","0s","168h0m0s",1,true]]"#;
    assert!(shown.contains(listed) && shown.contains(r#"["autogen","48h0m0s","24h0m0s",3,true]"#), "{shown}");
}
