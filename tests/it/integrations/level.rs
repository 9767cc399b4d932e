//! What an integration may use before an upgrade is finalized.

use model::Code;

use super::{Session, sink_keys};
use crate::support::{Cluster, ReservedPort, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn email_and_success_statuses_wait_for_the_upgrade() {
    let (cluster, closed) = (Cluster::start_at_previous_level().await, ReservedPort::new());
    let session = Session(cluster.connect_to(2).await);
    session.prepare("VGROUPS 1").await;
    let statements = [("EMAIL", ""), ("HTTP", ", 'successStatuses' = 302")].map(|(sink, keys)| {
        let keys = sink_keys(sink, closed.address.port()) + keys;
        format!("CREATE INTEGRATION to_{sink} TYPE {sink} FROM TOPIC readings WITH ({keys})")
    });
    let await_types = async |has_email: bool| {
        wait_for("the executors report their types", || async {
            let types = session.column::<String>("SHOW EXECUTORS", "types").await;
            types.len() == 3 && types.iter().all(|types| types.contains("EMAIL") == has_email)
        })
        .await;
    };
    await_types(false).await;
    for sql in &statements {
        assert_eq!(session.error(sql).await.code(), Code::UpgradeNotFinalized, "{sql}");
    }
    session.run("FINALIZE UPGRADE").await;
    await_types(true).await;
    for sql in &statements {
        session.run(sql).await;
    }
}
