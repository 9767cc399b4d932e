//! A Tidemark cluster of three nodes on this machine.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use client::{Connection, ConnectionSettings, Writer, WriterOptions};

use super::tidemark::{DATABASE, STABLE, Tidemark, create_database, run};
use crate::error::{Error, Result};
use crate::figures::now;
use crate::load::METERS;
use crate::process::{Process, START};

/// Nodes of a cluster, and replicas of what it replicates.
pub const NODES: u32 = 3;

/// Its nodes end with it.
#[derive(Debug)]
pub struct Cluster {
    /// Has the addresses of all nodes.
    pub connection: Connection,
    /// By dnode id.
    nodes: BTreeMap<u32, Tidemark>,
}

impl Cluster {
    /// Returns when all nodes are mnodes.
    pub async fn start(binary: &Path) -> Result<Self> {
        let secret = format!("{:032x}", rand::random_range(0..=u128::MAX));
        let mut nodes = BTreeMap::<u32, Tidemark>::new();
        for dnode in 1..=NODES {
            let node = Tidemark::start_with(binary, |command| {
                command.env("TIDEMARK_CLUSTER_SECRET", &secret);
                command.args(nodes.get(&1).iter().flat_map(|first| ["--join", &first.address]));
            })?;
            nodes.insert(dnode, node);
        }
        let host = nodes.values().map(|node| node.address.as_str()).collect::<Vec<_>>().join(",");
        let connection = Connection::open(ConnectionSettings::new(host)).await?;
        let (cluster, started) = (Self { connection, nodes }, now());
        let voters =
            "SELECT COUNT(*) FROM information_schema.ins_mnodes WHERE `role` IN ('leader', 'follower')";
        while cluster.number(voters).await? < NODES {
            if started.elapsed() > START {
                return Err(Error::Odd(format!("fewer than {NODES} mnodes after {START:?}")));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(cluster)
    }

    /// The processes of the nodes that are running.
    pub fn processes(&self) -> impl Iterator<Item = &Process> {
        self.nodes.values().map(|node| &node.process)
    }

    /// Makes [`DATABASE`] with [`STABLE`] anew.
    pub async fn create(&self, vgroups: u64, replicas: u32) -> Result<()> {
        let connection = &self.connection;
        run(connection, &format!("DROP DATABASE IF EXISTS {DATABASE}")).await?;
        create_database(connection, &format!("KEEP 36500 VGROUPS {vgroups} REPLICA {replicas}")).await?;
        run(connection, &format!("CREATE STABLE {DATABASE}.{STABLE} {METERS} TAGS (place INT)")).await
    }

    /// A writer of [`STABLE`] with so many writes in flight.
    pub async fn writer(&self, in_flight: usize) -> Result<Writer> {
        Ok(self.connection.writer_with(DATABASE, STABLE, WriterOptions { in_flight }).await?)
    }

    /// Takes out the first node that leads a vgroup. Dropping it kills it.
    pub async fn take_leader(&mut self) -> Result<Tidemark> {
        let sql = "SELECT MIN(dnode_id) FROM information_schema.ins_vnodes WHERE status = 'leader'";
        let dnode = self.number(sql).await?;
        self.nodes.remove(&dnode).ok_or_else(|| Error::Odd(format!("no running dnode {dnode}")))
    }

    /// The first value of a query's result.
    pub async fn number(&self, sql: &str) -> Result<u32> {
        let rows = self.connection.sql(sql).await?.rows().await?;
        Ok(rows.iter().next().ok_or_else(|| Error::Odd(format!("no row: {sql}")))?.get(0)?)
    }
}
