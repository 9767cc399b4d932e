//! Two members of a consumer group. Each is the SDK's consumer on the subscription service of an engine, so the drivers
//! of the SDK, of the engine and of the mnode are the real ones. A member dies with its node and returns on any node.

use std::sync::Arc;
use std::time::Duration;

use ::client::{AutoOffsetReset, Consumer, ConsumerConfig, Message};
use arrow_array::cast::AsArray as _;
use arrow_array::types::Int64Type;
use engine::{Engine, IntegrationLimits, Limits};
use mnode::ROOT;
use model::{Code, Error, Result};
use query::engine::EngineSettings;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use routing::MetadataChange;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::oracle::Violation;
use crate::schema::{self, TOPIC};
use crate::workload::fork;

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
    let engine = Engine::new(client.node.components.clone(), &limits())?;
    let credentials =
        engine.metadata().user(ROOT).ok_or_else(|| Error::of(Code::UserNotExist))?.credential_version;
    let service = engine.subscriptions(engine.owner_session(ROOT, credentials), None);
    let mut config = ConsumerConfig::new("group");
    config.auto_offset_reset = AutoOffsetReset::Earliest;
    (config.auto_commit_interval_ms, config.session_timeout_ms) = (1_000, 6_000);
    let consumer = Consumer::with_service(Arc::new(service), config)?;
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

/// The engine runs no query. Its query threads would not follow the paused time.
fn limits() -> Limits {
    Limits {
        memory_bytes: 512 << 20,
        queries: EngineSettings { parallelism: 1, memory_bytes: 256 << 20 },
        query_spill_bytes: 0,
        result_idle_timeout: Duration::from_secs(60),
        session_idle_timeout: Duration::ZERO,
        blocking_threads: 1,
        integrations: IntegrationLimits::default(),
    }
}

fn note_rows(cluster: &Cluster, message: &Message) {
    let columns = message.blocks().iter().map(|block| block.batch().column_by_name("v").unwrap());
    let numbers = columns.flat_map(|column| column.as_primitive::<Int64Type>().values().to_vec());
    for (number, version) in numbers.zip(message.row_versions()) {
        cluster.oracle.lock().note_delivery(number, message.vgroup(), version);
    }
}
