//! Clients that write to and read from whichever replica claims to lead, deposed ones included.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::DnodeId;
use parking_lot::Mutex;
use rand::seq::IteratorRandom;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::oracle::{Oracle, Violation};
use crate::replica::{Kind, Replica};

/// Every request ends within this time, whatever fails.
const REQUEST_MAX: Duration = Duration::from_secs(40);

/// What the clients and the world share.
#[derive(Default)]
pub struct Shared {
    pub open: Mutex<BTreeMap<(Kind, DnodeId), Replica>>,
    pub oracle: Mutex<Oracle>,
}

impl Shared {
    pub fn replicas(&self, kind: Kind) -> Vec<(DnodeId, Replica)> {
        let open = self.open.lock();
        open.iter()
            .filter(|((of, _), _)| *of == kind)
            .map(|((_, node), replica)| (*node, replica.clone()))
            .collect()
    }

    /// The replicas that believe that they lead, in the order of their terms.
    pub fn leaders(&self, kind: Kind) -> Vec<(DnodeId, Replica)> {
        let mut leaders = self.replicas(kind);
        leaders.retain(|(_, replica)| replica.status().serving_term.is_some());
        leaders.sort_by_key(|(_, replica)| replica.status().term);
        for (node, replica) in &leaders {
            self.oracle.lock().note_leader(kind, replica.status().term, *node);
        }
        leaders
    }

    /// Returns whether the write was acknowledged.
    pub async fn write(&self, kind: Kind, replica: &Replica) -> bool {
        let number = self.oracle.lock().next_number();
        let outcome = replica.write(number).await;
        let is_acknowledged = outcome.is_ok();
        self.oracle.lock().note_write(kind, number, outcome);
        is_acknowledged
    }

    pub async fn read(&self, kind: Kind, node: DnodeId, replica: &Replica, with_barrier: bool) {
        let expected = self.oracle.lock().visible(kind);
        if with_barrier && replica.read_barrier().await.is_err() {
            return;
        }
        // A scan fails when its node loses power.
        if let Ok(found) = replica.numbers().await {
            self.oracle.lock().note_read(kind, node, &expected, &found);
        }
    }
}

/// Starts requests until it is aborted. They overlap, so that one to a deposed leader delays no other.
pub async fn run(shared: Arc<Shared>, kind: Kind, seed: u64, with_barrier: bool) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    loop {
        tokio::time::sleep(Duration::from_millis(random.random_range(0..300))).await;
        let Some((node, replica)) = shared.leaders(kind).into_iter().choose(&mut random) else { continue };
        let (shared, writes) = (Arc::clone(&shared), random.random_range(0..3));
        tokio::spawn(async move {
            let request = async {
                futures::future::join_all((0..writes).map(|_| shared.write(kind, &replica))).await;
                if writes == 0 {
                    shared.read(kind, node, &replica, with_barrier).await;
                }
            };
            if tokio::time::timeout(REQUEST_MAX, request).await.is_err() {
                shared
                    .oracle
                    .lock()
                    .report(Violation::NoRecovery(format!("a request to {kind:?} {node} hangs")));
            }
        });
    }
}
