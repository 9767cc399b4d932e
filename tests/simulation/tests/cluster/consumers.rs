//! Two members of a consumer group. Each is the SDK's consumer on the subscription service of an engine, so the drivers
//! of the SDK, of the engine and of the mnode are the real ones. A member dies with its node and returns on any node.

use std::sync::Arc;
use std::time::Duration;

use ::client::{AutoOffsetReset, Consumer, ConsumerSettings, Message};
use model::Result;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use routing::MetadataChange;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::common::runtime::fork;
use crate::common::service::{start_engine, versions_and_numbers};
use crate::oracle::Violation;
use crate::schema::{self, TOPIC};

const MEMBERS: usize = 2;
const PAUSE: Duration = Duration::from_millis(500);
/// How long the group may need for its backlog once the cluster has recovered.
const CATCH_UP_MAX: Duration = Duration::from_secs(90);

pub struct Consumers {
    cluster: Arc<Cluster>,
    _members: JoinSet<()>,
}

impl Consumers {
    /// Creates the topic. The members run until this is dropped.
    pub async fn start(client: &Client, random: &mut ChaCha8Rng) -> Result<Self> {
        client.execute("CREATE TOPIC", MetadataChange::CreateTopic(schema::topic())).await?;
        let members = (0..MEMBERS).map(|_| member(Arc::clone(&client.cluster), fork(random))).collect();
        Ok(Self { cluster: Arc::clone(&client.cluster), _members: members })
    }

    /// Waits until the group has got every stored row.
    pub async fn finish(self) {
        let deadline = Instant::now() + CATCH_UP_MAX;
        loop {
            let Some(number) = self.cluster.oracle.lock().undelivered() else { return };
            if Instant::now() > deadline {
                return self.cluster.report(Violation::NotDelivered { number });
            }
            sleep(PAUSE).await;
        }
    }
}

async fn member(cluster: Arc<Cluster>, mut random: ChaCha8Rng) {
    loop {
        if let Some(client) = Client::any(&cluster, &mut random) {
            let until = Instant::now() + Duration::from_secs(random.random_range(10..60));
            tokio::select! {
                biased;
                () = cluster.network.ended(client.node.boot) => {}
                outcome = consume(&client, until) => tracing::info!(dnode = %client.dnode(), ?outcome, "a consumer ends"),
            }
        }
        sleep(PAUSE).await;
    }
}

async fn consume(client: &Client, until: Instant) -> Result<()> {
    let (engine, session) = start_engine(client.node.components.clone())?;
    let service = engine.subscriptions(session, None);
    let mut config = ConsumerSettings::new("group");
    config.auto_offset_reset = AutoOffsetReset::Earliest;
    (config.auto_commit_interval_ms, config.session_timeout_ms) = (1_000, 6_000);
    let consumer = Consumer::in_process(Arc::new(service), config)?;
    consumer.subscribe([TOPIC]).await?;
    while Instant::now() < until {
        match consumer.poll(PAUSE).await {
            Ok(message) => message.iter().for_each(|message| note_rows(&client.cluster, message)),
            Err(error) if error.may_retry() => sleep(PAUSE).await,
            Err(error) => return Err(error),
        }
    }
    consumer.close().await
}

fn note_rows(cluster: &Cluster, message: &Message) {
    for (version, number) in versions_and_numbers(message) {
        cluster.oracle.lock().note_delivery(number, message.vgroup(), version);
    }
}
