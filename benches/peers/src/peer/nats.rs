//! NATS with JetStream on files, which acknowledges without an fsync, as Tidemark does only with `--wal-level 1`.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use async_nats::jetstream::consumer::pull::Config;
use async_nats::jetstream::consumer::{AckPolicy, Consumer, DeliverPolicy};
use async_nats::jetstream::context::ContextBuilder;
use async_nats::jetstream::stream::{self, StorageType, Stream};
use async_nats::jetstream::{Context, publish::PublishAck};
use tempfile::TempDir;

use super::debian::program;
use super::folder;
use crate::error::{Error, Result};
use crate::figures::now;
use crate::process::{Process, START};

/// Stream and subject of all workloads.
pub const STREAM: &str = "peers";
/// What every error of its client is told as.
pub const NAME: &str = "NATS";

/// A server that ends with this.
#[derive(Debug)]
pub struct Nats {
    /// Its process.
    pub process: Process,
    url: String,
    // Behind the process: removed when that is gone.
    _folder: TempDir,
}

impl Nats {
    /// Starts it in an empty folder, on a port that it chooses; fetches the package at the first time.
    pub async fn start() -> Result<Self> {
        Self::start_with(&[]).await
    }

    /// Starts a cluster. Each node is named by its index.
    pub async fn start_cluster(nodes: usize) -> Result<Vec<Self>> {
        // Routes must be known in advance, so the ports are found by binding them once.
        let free = |_| {
            std::net::TcpListener::bind("127.0.0.1:0").and_then(|socket| Ok((socket.local_addr()?, socket)))
        };
        let sockets: std::io::Result<Vec<_>> = (0..nodes).map(free).collect();
        let sockets = sockets.map_err(Error::io("cannot find a free port"))?;
        let urls: Vec<_> = sockets.iter().map(|(address, _)| format!("nats://{address}")).collect();
        let (routes, mut cluster) = (urls.join(","), Vec::new());
        drop(sockets);
        for (index, url) in urls.iter().enumerate() {
            let name = index.to_string();
            let args =
                ["--server_name", &name, "--cluster_name", STREAM, "--cluster", url, "--routes", &routes];
            cluster.push(Self::start_with(&args).await?);
        }
        Ok(cluster)
    }

    async fn start_with(args: &[&str]) -> Result<Self> {
        let folder = folder("nats")?;
        let mut command = Command::new(program("nats-server", "usr/sbin/nats-server")?);
        command.args(["--addr", "127.0.0.1", "--port", "-1", "--jetstream", "--store_dir"]);
        command.arg(folder.path().join("data")).arg("--ports_file_dir").arg(folder.path());
        command.arg("--log").arg(folder.path().join("log")).stdout(Stdio::null()).stderr(Stdio::null());
        let process = Process::spawn(command.args(args))?;
        let ports = folder.path().join(format!("nats-server_{}.ports", process.id()));
        let url = url_of(&ports).await?;
        Ok(Self { process, url, _folder: folder })
    }

    /// A JetStream context over a connection of its own, with room for so many publishes that are not acknowledged.
    pub async fn connect(&self, in_flight: usize) -> Result<Context> {
        let client = async_nats::connect(self.url.as_str()).await.map_err(Error::peer(NAME))?;
        Ok(ContextBuilder::new().max_ack_inflight(in_flight).build(client))
    }

    /// Makes the stream anew.
    pub async fn create(&self, context: &Context) -> Result<Stream> {
        Self::create_replicated(context, 1).await
    }

    /// Makes the stream anew on all nodes of `cluster`, and returns the node that leads it.
    pub async fn create_on(cluster: &[Self]) -> Result<&Self> {
        let first = cluster.first().ok_or_else(|| Error::Odd("a cluster without nodes".into()))?;
        let (context, started) = (first.connect(1).await?, now());
        loop {
            // Refused until the nodes have found each other and elected a leader.
            let error = match Self::create_replicated(&context, cluster.len()).await {
                Ok(stream) => {
                    let leader = stream.cached_info().cluster.as_ref().and_then(|info| info.leader.as_ref());
                    match leader.and_then(|name| cluster.get(name.parse::<usize>().ok()?)) {
                        Some(leader) => return Ok(leader),
                        None => Error::Odd("the NATS stream has no leader".into()),
                    }
                }
                Err(error) => error,
            };
            if started.elapsed() > 3 * START {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    async fn create_replicated(context: &Context, num_replicas: usize) -> Result<Stream> {
        let config = stream::Config {
            name: STREAM.to_owned(),
            subjects: vec![STREAM.to_owned()],
            storage: StorageType::File,
            num_replicas,
            ..stream::Config::default()
        };
        // There is none before the first.
        let _ = context.delete_stream(STREAM).await;
        context.create_stream(config).await.map_err(Error::peer(NAME))
    }
}

/// A pull consumer, of all that the stream has or of what comes.
pub async fn pull_consumer(
    stream: &Stream,
    ack_policy: AckPolicy,
    deliver_policy: DeliverPolicy,
) -> Result<Consumer<Config>> {
    let config = Config { ack_policy, deliver_policy, max_ack_pending: 20_000, ..Config::default() };
    stream.create_consumer(config).await.map_err(Error::peer(NAME))
}

/// Publishes `count` copies with at most `in_flight` that are not acknowledged, and waits for the last.
pub async fn publish(context: &Context, payload: bytes::Bytes, count: u64, in_flight: usize) -> Result<()> {
    let mut waiting = std::collections::VecDeque::with_capacity(in_flight);
    for _ in 0..count {
        if waiting.len() >= in_flight {
            acknowledged(waiting.pop_front()).await?;
        }
        let sent = context.publish(STREAM, payload.clone()).await.map_err(Error::peer(NAME))?;
        waiting.push_back(sent.into_future());
    }
    while !waiting.is_empty() {
        acknowledged(waiting.pop_front()).await?;
    }
    Ok(())
}

async fn acknowledged<E: Into<Box<dyn std::error::Error + Send + Sync>>>(
    ack: Option<impl Future<Output = std::result::Result<PublishAck, E>>>,
) -> Result<()> {
    match ack {
        Some(ack) => ack.await.map(drop).map_err(Error::peer(NAME)),
        None => Ok(()),
    }
}

/// The address from the file that the server writes when it listens.
async fn url_of(ports: &Path) -> Result<String> {
    let started = now();
    while started.elapsed() < START {
        let text = std::fs::read_to_string(ports).unwrap_or_default();
        if let Some(url) = text.split('"').find(|part| part.starts_with("nats://")) {
            return Ok(url.to_owned());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Err(Error::Odd(format!("nats-server not ready within {START:?}")))
}
