//! Replicates the databases that the rule engine has had to create while a node was offline.

use std::time::Duration;

use crate::engine::Engine;

const REPLICAS: u8 = 3;
const POLL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(10);

impl Engine {
    /// If `database` has one replica although the cluster has nodes for three, adds the others once those are online.
    pub(super) fn replicate_when_online(&self, database: String) {
        if !self.lacks_replicas(&database) {
            return;
        }
        let Some(engine) = self.rule_state.engine.upgrade() else { return };
        tracing::warn!(
            database,
            "the database has REPLICA 1 until three nodes are online; if this node restarts first, \
             run ALTER DATABASE {database} REPLICA {REPLICAS}"
        );
        tokio::spawn(async move {
            tokio::select! {
                () = engine.add_replicas(&database) => {}
                () = engine.shutting_down() => {}
            }
        });
    }

    async fn add_replicas(&self, database: &str) {
        // The server chose the name, which has only letters, digits and underscores.
        let sql = format!("ALTER DATABASE {database} REPLICA {REPLICAS}");
        while self.lacks_replicas(database) {
            if self.system_database_replicas() < REPLICAS {
                tokio::time::sleep(POLL).await;
            } else if let Err(error) = self.run_as_system(&sql).await {
                tracing::warn!(database, %error, "cannot add replicas, will retry");
                tokio::time::sleep(RETRY_PAUSE).await;
            } else {
                return;
            }
        }
    }

    fn lacks_replicas(&self, database: &str) -> bool {
        let nodes = self.dnodes().iter().filter(|dnode| !dnode.leaving).count();
        nodes >= usize::from(REPLICAS)
            && self
                .cache
                .catalog()
                .database(database)
                .is_ok_and(|found| found.info.options.replica < REPLICAS)
    }
}
