//! Replicates the databases that the server has had to create while a node was offline.

use std::sync::Arc;
use std::time::Duration;

use engine::Engine;

use crate::service::SystemLogs;

const REPLICAS: u8 = 3;
const POLL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(10);

impl SystemLogs {
    /// If `database` has one replica although the cluster has nodes for three, adds the others once those are online.
    pub fn replicate_when_online(&self, database: String) {
        if !lacks_replicas(&self.engine, &database) {
            return;
        }
        let engine = Arc::clone(&self.engine);
        tracing::warn!(
            database,
            "the database has REPLICA 1 until three nodes are online; if this node restarts first, \
             run ALTER DATABASE {database} REPLICA {REPLICAS}"
        );
        tokio::spawn(async move {
            tokio::select! {
                () = add_replicas(&engine, &database) => {}
                () = engine.shutting_down() => {}
            }
        });
    }
}

async fn add_replicas(engine: &Engine, database: &str) {
    // The server chose the name, which has only letters, digits and underscores.
    let sql = format!("ALTER DATABASE {database} REPLICA {REPLICAS}");
    while lacks_replicas(engine, database) {
        if engine.default_replicas() < REPLICAS {
            tokio::time::sleep(POLL).await;
        } else if let Err(error) = engine.run_as_system(&sql).await {
            tracing::warn!(database, %error, "cannot add replicas, will retry");
            tokio::time::sleep(RETRY_PAUSE).await;
        } else {
            return;
        }
    }
}

fn lacks_replicas(engine: &Engine, database: &str) -> bool {
    let nodes = engine.dnodes().iter().filter(|dnode| !dnode.leaving).count();
    nodes >= usize::from(REPLICAS)
        && engine
            .cache()
            .catalog()
            .database(database)
            .is_ok_and(|found| found.info.options.replica < REPLICAS)
}
