//! The REPLICA of the server's own databases follows the number of dnodes.

use model::{DatabaseChange, Precision};

use super::*;

const NAMES: [&str; 4] = ["_executor", "_ingest", "_mqtt", "_queue_q"];

impl Fixture {
    /// One dnode with the server's databases, and two of a user: `d` and `_queue_old`.
    async fn with_server_databases() -> Self {
        let f = Self::new(1, 1, 1).await;
        for name in NAMES {
            let mut spec = database_spec(name, 2, 1);
            spec.options.precision = Precision::Ns;
            f.mnode.create_database(ROOT, spec).await.unwrap();
        }
        f.mnode.create_database(ROOT, database_spec("_queue_old", 1, 1)).await.unwrap();
        f
    }

    async fn grown_to(dnodes: u32) -> Self {
        let f = Self::with_server_databases().await;
        for id in 2..=dnodes {
            f.join(id).await;
        }
        until("they are replicated", || NAMES.iter().all(|name| f.has_replicas(name, 3))).await;
        f
    }

    fn has_replicas(&self, name: &str, count: u8) -> bool {
        let metadata = self.mnode.watch_metadata().borrow().clone();
        let mut placements = metadata.placements().filter(|(_, placement)| placement.database.name == name);
        placements.all(|(_, placement)| {
            placement.database.options.replica == count
                && placement.replicas.len() == usize::from(count)
                && placement.target.is_none()
        })
    }

    async fn alter_replica(&self, name: &str, count: u8) {
        self.mnode.alter_database(ROOT, name, vec![DatabaseChange::Replica(count)]).await.unwrap();
    }
}

#[tokio::test]
async fn they_are_replicated_when_dnodes_join_and_do_not_block_dropping_one() {
    let f = Fixture::grown_to(3).await;
    assert!(f.has_replicas("d", 1) && f.has_replicas("_queue_old", 1));
    // A script that raises it itself still works.
    f.alter_replica("_mqtt", 3).await;

    f.kill(3);
    f.run(drop_dnode(3, true, false)).await;
    assert!(NAMES.iter().all(|name| f.has_replicas(name, 1)));
    f.join(4).await;
    until("they are replicated again", || NAMES.iter().all(|name| f.has_replicas(name, 3))).await;
}

#[tokio::test]
async fn a_refused_drop_dnode_costs_them_no_replica() {
    let f = Fixture::grown_to(3).await;
    f.alter_replica("d", 3).await;
    assert_eq!(f.refusal(drop_dnode(3, false, false)).await, Code::NotEnoughDnodes);
    assert!(NAMES.iter().all(|name| f.has_replicas(name, 3)));
}

#[tokio::test]
async fn a_replica_that_the_operator_has_lowered_stays_until_a_dnode_joins() {
    let f = Fixture::grown_to(3).await;
    f.alter_replica("_mqtt", 1).await;
    tokio::time::pause();
    // The leader looks at the databases many times meanwhile.
    tokio::time::sleep(Duration::from_secs(5)).await;
    tokio::time::resume();
    assert!(f.has_replicas("_mqtt", 1));
    f.join(4).await;
    until("it is replicated again", || f.has_replicas("_mqtt", 3)).await;
}
