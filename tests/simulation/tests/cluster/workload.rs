//! What the clients do during a random run. Their requests overlap, so that one which waits delays no other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, join, join_all};
use model::{DnodeId, Result};
use rand::RngExt;
use rand::seq::IteratorRandom as _;
use rand_chacha::ChaCha8Rng;
use routing::MNODE_GROUP;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::cluster::{Cluster, DNODES};
use crate::common::runtime::fork;
use crate::schema::{DAY_MS, Kind, MIDNIGHT_MS, MINUTE_MS};

/// The end of the data file whose rows a short KEEP is about to expire.
const EDGE_MS: i64 = MIDNIGHT_MS - 3 * DAY_MS;
/// Every short KEEP expires this at once.
const ANCIENT_MS: i64 = EDGE_MS - 5 * DAY_MS;
const OBSERVE_PAUSE: Duration = Duration::from_millis(100);
const OBSERVE_MAX: Duration = Duration::from_secs(3);

/// Its errors are the oracle's business.
type Action = fn(Client, ChaCha8Rng) -> BoxFuture<'static, Result<()>>;

/// Each action with the longest pause before its next start, in milliseconds.
const ACTIONS: [(u64, Action); 10] = [
    (500, |client, random| Box::pin(write_rows(client, random))),
    (1_000, |client, _| Box::pin(async move { client.read(Kind::Row, client.next_slot()).await })),
    (700, |client, random| Box::pin(read_from_a_leader(client, random))),
    (2_000, |client, random| Box::pin(read_replicas(client, random))),
    (1_200, |client, random| Box::pin(write_and_delete(client, random, Kind::Row))),
    (4_000, |client, random| Box::pin(write_and_delete(client, random, Kind::Stable))),
    (3_000, |client, _| Box::pin(create_and_look_up(client))),
    (8_000, |client, _| Box::pin(async move { client.add_columns().await })),
    (10_000, |client, _| Box::pin(async move { client.flush().await })),
    (1_500, |client, random| Box::pin(read_from_an_mnode_leader(client, random))),
];

pub struct Workload {
    is_stopping: Arc<AtomicBool>,
    actors: JoinSet<()>,
}

impl Workload {
    pub fn start(cluster: &Arc<Cluster>, random: &mut ChaCha8Rng) -> Self {
        let (is_stopping, mut actors) = (Arc::<AtomicBool>::default(), JoinSet::new());
        let mut actor = || Actor {
            cluster: Arc::clone(cluster),
            is_stopping: Arc::clone(&is_stopping),
            random: fork(random),
        };
        for (pause_ms_max, action) in ACTIONS {
            actors.spawn(actor().repeat(pause_ms_max, action));
        }
        actors.spawn(actor().change_keep());
        Self { is_stopping, actors }
    }

    /// Waits for the requests in flight.
    pub async fn stop(self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.actors.join_all().await;
    }
}

struct Actor {
    cluster: Arc<Cluster>,
    is_stopping: Arc<AtomicBool>,
    random: ChaCha8Rng,
}

impl Actor {
    /// A client on any running node, after a random pause. `None` once the workload stops.
    async fn next_client(&mut self, pause_ms_max: u64) -> Option<Client> {
        loop {
            for _ in 0..self.random.random_range(1..=pause_ms_max / 50) {
                if self.is_stopping.load(Ordering::Relaxed) {
                    return None;
                }
                sleep(Duration::from_millis(self.random.random_range(40..60))).await;
            }
            if let Some(client) = Client::any(&self.cluster, &mut self.random) {
                return Some(client);
            }
        }
    }

    async fn repeat(mut self, pause_ms_max: u64, action: Action) {
        let mut running = JoinSet::new();
        while let Some(client) = self.next_client(pause_ms_max).await {
            running.spawn(action(client, fork(&mut self.random)));
        }
        running.join_all().await;
    }

    /// Writes old rows, shortens KEEP, and restores it a few seconds later: mostly before the rows at the edge expire.
    async fn change_keep(mut self) {
        while let Some(client) = self.next_client(2_000).await {
            let (keep_minutes, _) = short_keep(self.cluster.now_ms());
            if write_old_rows(&client).await.is_ok() {
                // The oracle allows for either outcome.
                let _ = client.shorten_keep(keep_minutes).await;
            }
            let mut pause_ms_max = 8_000;
            while let Some(client) = self.next_client(pause_ms_max).await
                && client.restore_keep().await.is_err()
            {
                pause_ms_max = 200;
            }
        }
    }
}

/// A KEEP in minutes under which the rows at the edge expire at the first full minute after `time_ms`, and that time.
pub const fn short_keep(time_ms: i64) -> (u64, i64) {
    let expiry_ms = (time_ms / MINUTE_MS + 1) * MINUTE_MS;
    (((expiry_ms - EDGE_MS) / MINUTE_MS).cast_unsigned(), expiry_ms)
}

/// Flushes an ancient row and one at the edge into each vgroup. Returns the ancient ones.
pub async fn write_old_rows(client: &Client) -> Result<Vec<i64>> {
    let mut ancient = Vec::new();
    for &vgroup in &client.layout()?.vgroups {
        let (old, older) = (client.next_slot_in(vgroup)?, client.next_slot_in(vgroup)?);
        // A table has two slots.
        client.insert(old, EDGE_MS - 1 - old % 4).await?;
        client.insert(older, ANCIENT_MS - 1 - older % 4).await?;
        ancient.push(older);
    }
    client.flush().await.map(|()| ancient)
}

/// Deletes the even `number` through `deleter`. Once an observer has seen it gone, writes the next number into its
/// slot, while the deletion may still be resent.
pub async fn delete_and_rewrite(deleter: &Client, observer: DnodeId, kind: Kind, number: i64) -> Result<()> {
    let rewrite = async {
        let observer = Client::on(&deleter.cluster, observer)?;
        let observe = async {
            while !observer.cluster.oracle.lock().is_deleted(number) {
                sleep(OBSERVE_PAUSE).await;
                // A later read may succeed.
                let _ = observer.read(kind, number).await;
            }
        };
        if timeout(OBSERVE_MAX, observe).await.is_ok() {
            observer.write(kind, number + 1).await
        } else {
            Ok(())
        }
    };
    let (deleted, rewritten) = join(deleter.delete(kind, number), rewrite).await;
    rewritten.and(deleted)
}

/// The write goes through the observer, so that a deleter with a broken link gets its turn at once.
async fn write_and_delete(deleter: Client, mut random: ChaCha8Rng, kind: Kind) -> Result<()> {
    let (observer, number) = (DNODES[random.random_range(0..DNODES.len())], deleter.next_slot());
    Client::on(&deleter.cluster, observer)?.write(kind, number).await?;
    delete_and_rewrite(&deleter, observer, kind, number).await
}

async fn write_rows(client: Client, mut random: ChaCha8Rng) -> Result<()> {
    let numbers = Vec::from_iter((0..random.random_range(1..=3)).map(|_| client.next_slot()));
    join_all(numbers.into_iter().map(|number| client.write(Kind::Row, number))).await.into_iter().collect()
}

/// Creates a super table, and looks it up on every node.
pub async fn create_and_look_up(client: Client) -> Result<()> {
    let number = client.next_slot();
    client.write(Kind::Stable, number).await?;
    let readers =
        Vec::from_iter(client.cluster.nodes().into_iter().map(|node| Client::new(&client.cluster, node)));
    // A node that is cut off may refuse to answer.
    join_all(readers.iter().map(|reader| reader.read(Kind::Stable, number))).await;
    Ok(())
}

/// A client on any node that believes that it leads `group`.
fn any_leader(cluster: &Arc<Cluster>, group: u32, random: &mut ChaCha8Rng) -> Option<Client> {
    cluster.leaders(group).into_iter().choose(random).map(|(_, node)| Client::new(cluster, node))
}

async fn read_from_a_leader(client: Client, mut random: ChaCha8Rng) -> Result<()> {
    let vgroups = client.layout()?.vgroups.clone();
    let vgroup = vgroups[random.random_range(0..vgroups.len())];
    let Some(leader) = any_leader(&client.cluster, vgroup.0, &mut random) else { return Ok(()) };
    leader.read(Kind::Row, leader.next_slot_in(vgroup)?).await
}

async fn read_from_an_mnode_leader(client: Client, mut random: ChaCha8Rng) -> Result<()> {
    let Some(leader) = any_leader(&client.cluster, MNODE_GROUP, &mut random) else { return Ok(()) };
    leader.read_stables().await.map(drop)
}

async fn read_replicas(client: Client, mut random: ChaCha8Rng) -> Result<()> {
    let vgroups = client.layout()?.vgroups.clone();
    client.read_replicas(vgroups[random.random_range(0..vgroups.len())]).await.map(drop)
}
