//! The server processes of the live demo.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use model::{Code, Error, Result};
use tool_common::child::ServerProcess;

use crate::args::DemoArgs;
use crate::check::{LOOK_AGAIN, PATIENCE};
use crate::process::ignore_user_settings;

const GRPC_PORT: u16 = 6030;
const HTTP_PORT: u16 = 6041;
const MEMORY_BYTES: usize = 512 << 20;
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// One server, or the nodes of a cluster. Dropping this kills them.
pub(super) struct Servers {
    nodes: Vec<ServerProcess>,
    dir: PathBuf,
    /// Of a cluster.
    secret: Option<String>,
}

impl Servers {
    pub(super) fn start(args: &DemoArgs, dir: &Path) -> Result<Self> {
        let secret = args.cluster.then(|| format!("{:032x}", rand::random_range(0..=u128::MAX)));
        let mut servers = Self { nodes: Vec::new(), dir: dir.to_owned(), secret };
        for dnode in 1..=super::servers_count(args) {
            let node = servers.start_node(args, dnode, None)?;
            servers.nodes.push(node);
        }
        Ok(servers)
    }

    /// Stops the first node and starts it again. In a cluster, it keeps its gRPC address.
    pub(super) async fn restart_first(&mut self, args: &DemoArgs) -> Result<()> {
        let mut old = Self { nodes: self.nodes.drain(..1).collect(), dir: self.dir.clone(), secret: None };
        let address = args.cluster.then(|| old.grpc());
        old.stop().await;
        // Dropping `old` would kill it too, but would also release its port.
        old.nodes.iter_mut().try_for_each(|node| node.process.kill())?;
        let node = self.start_node(args, 1, address)?;
        self.nodes.insert(0, node);
        Ok(())
    }

    fn start_node(&self, args: &DemoArgs, dnode: u32, grpc: Option<String>) -> Result<ServerProcess> {
        let (data, log) = match args.cluster {
            true => (format!("node{dnode}"), format!("node{dnode}.log")),
            false => ("data".to_owned(), "server.log".to_owned()),
        };
        let is_first = dnode == 1;
        let address = |chosen: Option<SocketAddr>, default_port| match is_first {
            true => chosen.unwrap_or_else(|| loopback(port_if_free(default_port))).to_string(),
            false => loopback(0).to_string(),
        };
        let (grpc, http) =
            (grpc.unwrap_or_else(|| address(args.grpc, GRPC_PORT)), address(args.http, HTTP_PORT));
        ServerProcess::start_with(&self.dir.join(data), &grpc, &self.dir.join(log), |command| {
            ignore_user_settings(command);
            command.args(["--http", &http, "--memory-bytes", &MEMORY_BYTES.to_string()]);
            if let Some(postgres) = args.postgres.filter(|_| is_first) {
                command.args(["--postgres", &postgres.to_string()]);
            }
            if let Some(kafka) = args.kafka {
                let port = if is_first { kafka.port() } else { 0 };
                command.args(["--kafka", &SocketAddr::new(kafka.ip(), port).to_string()]);
            }
            if is_first {
                command.args(["--mqtt", &loopback(0).to_string()]);
            }
            command.args(args.insecure.then_some("--insecure"));
            if let Some(first) = self.nodes.first().filter(|_| !is_first) {
                command.args(["--join", &first.address]);
            }
            command.envs(self.secret.iter().map(|secret| ("TIDEMARK_CLUSTER_SECRET", secret)));
            // The log is not rotated, and at the default level it grows every minute.
            command.env("TIDEMARK_LOG", std::env::var_os("TIDEMARK_LOG").unwrap_or_else(|| "error".into()));
            // Ctrl-C must reach only the demo, which stops its clients before their server.
            command.process_group(0);
        })
    }

    /// The gRPC addresses, separated by commas.
    pub(super) fn grpc(&self) -> String {
        self.nodes.iter().map(|node| node.address.as_str()).collect::<Vec<_>>().join(",")
    }

    /// The first node's HTTP address.
    pub(super) fn http(&self) -> String {
        self.nodes.first().map(|node| node.http_address.clone()).unwrap_or_default()
    }

    /// The first node's MQTT address.
    pub(super) fn mqtt(&self) -> Result<String> {
        let address = self.nodes.first().and_then(|node| node.mqtt_address.clone());
        address.ok_or_else(|| Error::internal("the demo's server has no MQTT listener"))
    }

    /// The first node's PostgreSQL address, if it has one.
    pub(super) fn postgres(&self) -> Option<String> {
        self.nodes.first()?.postgres_address.clone()
    }

    /// The first node's Kafka address, if it has one.
    pub(super) fn kafka(&self) -> Option<String> {
        self.nodes.first()?.kafka_address.clone()
    }

    /// Returns when no server is left.
    pub(super) async fn exited(&mut self) -> Error {
        self.wait(EXIT_CHECK_INTERVAL).await;
        Error::text(Code::Unreachable, "the demo's server has exited")
            .hint(format!("see its log in {}", self.dir.display()))
    }

    /// Asks the servers to shut down, and waits a limited time for that.
    pub(super) async fn stop(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.process.terminate());
        // What is still running after that is killed on drop, which loses no acknowledged row.
        let _ = tokio::time::timeout(PATIENCE, self.wait(LOOK_AGAIN)).await;
    }

    async fn wait(&mut self, interval: Duration) {
        while !self.nodes.iter_mut().all(|node| node.process.has_exited()) {
            tokio::time::sleep(interval).await;
        }
    }
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// `port`, or 0 if it is taken, so that the system picks one.
fn port_if_free(port: u16) -> u16 {
    if TcpListener::bind(loopback(port)).is_ok() { port } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_port_is_avoided() {
        let taken = TcpListener::bind(loopback(0)).unwrap();
        assert_eq!(port_if_free(taken.local_addr().unwrap().port()), 0);
    }
}
