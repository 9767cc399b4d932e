//! A cluster of real processes on loopback, and the faults that tests inject. Nodes are named by their dnode id.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use client::{Connection, ConnectionSettings, Rows};
use parking_lot::{Condvar, Mutex};
use rustix::process::Signal;

use super::ReservedPort;
use super::proxy::Proxy;
use super::sdk::connect_with;
use super::{ClusterOptions, FakeClock, PATIENCE, Server};

/// The secret of every test cluster.
pub const SECRET: &str = "the secret of the test cluster";
/// Clusters that run at once. More would starve each other's heartbeats on a small machine.
const CLUSTERS_MAX: usize = 3;
/// The mnodes of a cluster that has at least as many dnodes.
const MNODES: usize = 3;
/// Lines of each node's log that a failed test prints.
const LOG_TAIL_LINES: usize = 30;

static RUNNING: (Mutex<usize>, Condvar) = (Mutex::new(0), Condvar::new());

/// A row of SHOW VNODES.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub vgroup: u32,
    pub dnode: u32,
    pub status: String,
}

/// Dropping it kills the nodes. If the test has failed, their logs are saved.
pub struct Cluster {
    options: ClusterOptions,
    nodes: Vec<Node>,
    /// The connections from one node to another whose requests are stalled.
    stalled_requests: BTreeSet<(u32, u32)>,
    /// Those whose replies are stalled.
    stalled_replies: BTreeSet<(u32, u32)>,
    _turn: Turn,
}

struct Node {
    server: Server,
    proxy: Option<Proxy>,
    clock: Option<FakeClock>,
    /// Started, and neither stopped nor paused since.
    is_up: bool,
    /// Its arguments without `--join`.
    own_args: Vec<String>,
    /// For gRPC, HTTP, Kafka and MQTT.
    ports: [ReservedPort; 4],
}

impl Cluster {
    /// Three nodes, all of them mnodes.
    pub async fn start() -> Self {
        Self::start_with(ClusterOptions::default()).await
    }

    pub async fn start_with(options: ClusterOptions) -> Self {
        let (stalled_requests, stalled_replies) = Default::default();
        let mut cluster =
            Self { options, nodes: Vec::new(), stalled_requests, stalled_replies, _turn: Turn::wait() };
        for _ in 0..cluster.options.nodes {
            cluster.add_node();
        }
        cluster.await_healthy().await;
        cluster
    }

    /// Starts a node that joins the others, and returns its id.
    pub fn add_node(&mut self) -> u32 {
        let ports = [ReservedPort::new(), ReservedPort::new(), ReservedPort::new(), ReservedPort::new()];
        let mut proxy =
            self.options.proxies.then(|| Proxy::new(ports[0].address, self.options.foreign_plans));
        let mut args = self.options.args.clone();
        args.extend(
            [("--grpc", &ports[0]), ("--http", &ports[1])]
                .into_iter()
                .chain(self.options.kafka.then_some(("--kafka", &ports[2])))
                .chain(self.options.mqtt.then_some(("--mqtt", &ports[3])))
                .flat_map(|(flag, port)| [flag.to_owned(), port.address.to_string()]),
        );
        if let Some(proxy) = &mut proxy {
            proxy.open();
            args.extend(["--advertise".to_owned(), proxy.address().to_string()]);
        }
        let own_args = args.clone();
        let seeds = self.up().into_iter().map(|id| self.endpoint(id)).collect::<Vec<_>>().join(",");
        if !seeds.is_empty() {
            args.extend(["--join".to_owned(), seeds]);
        }
        let clock = self.options.fake_clocks.then(FakeClock::new);
        let mut variables = self.options.variables.clone();
        variables.extend(clock.iter().flat_map(FakeClock::variables));
        let args = Vec::from_iter(args.iter().map(String::as_str));
        let server = Server::try_start_with_variables(&args, Some(SECRET), variables)
            .unwrap_or_else(|log| panic!("a new node does not start:\n{log}"));
        self.nodes.push(Node { server, proxy, clock, is_up: true, ports, own_args });
        self.nodes.len() as u32
    }

    /// The nodes that are neither stopped nor paused.
    pub fn up(&self) -> Vec<u32> {
        (1..).zip(&self.nodes).filter(|(_, node)| node.is_up).map(|(id, _)| id).collect()
    }

    /// The process of a node. Its `address` bypasses the proxy.
    pub fn node(&self, id: u32) -> &Server {
        &self.nodes[id as usize - 1].server
    }

    /// The wall clock of a node.
    pub fn clock(&self, id: u32) -> &FakeClock {
        self.nodes[id as usize - 1].clock.as_ref().expect("the cluster has fake clocks")
    }

    /// The address that a node advertises.
    pub fn endpoint(&self, id: u32) -> String {
        let node = &self.nodes[id as usize - 1];
        node.proxy
            .as_ref()
            .map_or_else(|| node.server.address().to_owned(), |proxy| proxy.address().to_string())
    }

    /// The endpoints of all nodes, separated by commas.
    pub fn endpoints(&self) -> String {
        Vec::from_iter((1..=self.nodes.len() as u32).map(|id| self.endpoint(id))).join(",")
    }

    /// The addresses of all Kafka listeners, separated by commas, if the nodes have them.
    pub fn kafka_servers(&self) -> Option<String> {
        let addresses = self.nodes.iter().map(|node| node.ports[2].address.to_string());
        self.options.kafka.then(|| Vec::from_iter(addresses).join(","))
    }

    /// The addresses of all MQTT listeners, if the nodes have them.
    pub fn mqtt_addresses(&self) -> Option<Vec<SocketAddr>> {
        self.options.mqtt.then(|| self.nodes.iter().map(|node| node.ports[3].address).collect())
    }

    /// A connection that is given the addresses of all nodes.
    pub async fn connect(&self) -> Connection {
        connect_with(self.connect_options(self.endpoints())).await
    }

    /// A connection that is given the address of one node.
    pub async fn connect_to(&self, id: u32) -> Connection {
        connect_with(self.connect_options(self.endpoint(id))).await
    }

    fn connect_options(&self, host: String) -> ConnectionSettings {
        let mut settings = ConnectionSettings::new(host);
        settings.tls_ca_file = self.options.ca_file.clone().map(Into::into);
        settings
    }

    /// SIGKILL.
    pub fn kill(&mut self, id: u32) {
        self.node_mut(id).server.kill();
        self.node_mut(id).went_down();
    }

    /// SIGTERM. The node must exit with success.
    pub fn terminate(&mut self, id: u32) {
        let status = self.node_mut(id).server.terminate();
        self.node_mut(id).went_down();
        assert!(status.success(), "dnode {id} ended with {status}");
    }

    /// Starts a stopped node on its old addresses, with `--join` naming the other nodes.
    pub fn restart(&mut self, id: u32) {
        self.try_restart(id, Some(SECRET)).unwrap_or_else(|log| panic!("dnode {id} does not start:\n{log}"));
    }

    /// Like [`Self::restart`], with another secret or none. `Err` is the node's stderr.
    pub fn try_restart(&mut self, id: u32, secret: Option<&str>) -> Result<(), String> {
        let others = (1..=self.nodes.len() as u32).filter(|&other| other != id);
        let seeds = Vec::from_iter(others.map(|other| self.endpoint(other))).join(",");
        self.try_restart_joining(id, &seeds, secret)
    }

    /// Like [`Self::try_restart`], with `--join SEEDS` unless `seeds` is empty.
    pub fn try_restart_joining(&mut self, id: u32, seeds: &str, secret: Option<&str>) -> Result<(), String> {
        let node = self.node_mut(id);
        let mut args = Vec::from_iter(node.own_args.iter().map(String::as_str));
        if !seeds.is_empty() && secret.is_some() {
            args.extend(["--join", seeds]);
        }
        node.server.reconfigure(&args, secret);
        node.proxy.iter_mut().for_each(Proxy::open);
        node.server.try_start_again().inspect_err(|_| node.went_down())?;
        node.is_up = true;
        self.apply_cuts();
        Ok(())
    }

    /// Gives each of two stopped nodes the addresses of the other.
    pub fn swap_addresses(&mut self, a: u32, b: u32) {
        let [a, b] = self.nodes.get_disjoint_mut([a as usize - 1, b as usize - 1]).expect("two nodes");
        std::mem::swap(&mut a.proxy, &mut b.proxy);
        std::mem::swap(&mut a.ports, &mut b.ports);
        std::mem::swap(&mut a.own_args, &mut b.own_args);
    }

    /// Deletes the data directory of a stopped node.
    pub fn wipe(&self, id: u32) {
        std::fs::remove_dir_all(self.node(id).data_dir()).expect("the data directory is removed");
    }

    /// SIGSTOP.
    pub fn pause(&mut self, id: u32) {
        self.node(id).signal(Signal::STOP);
        self.node_mut(id).is_up = false;
    }

    /// SIGCONT.
    pub fn resume(&mut self, id: u32) {
        self.node(id).signal(Signal::CONT);
        self.node_mut(id).is_up = true;
    }

    /// While the disk is full, the node can write to no file.
    pub fn set_disk_full(&self, id: u32, is_full: bool) {
        self.node(id).limit_file_bytes_now(is_full.then_some(0));
    }

    /// Stalls the connections that `from` opens to `to`. Clients still reach both.
    pub fn cut(&mut self, from: u32, to: u32) {
        self.stall((from, to), (from, to));
    }

    /// Stalls all bytes that `from` sends to `to`, whichever of them opened the connection. The other direction works.
    pub fn cut_one_way(&mut self, from: u32, to: u32) {
        self.stall((from, to), (to, from));
    }

    /// Stalls everything between two nodes.
    pub fn break_link(&mut self, a: u32, b: u32) {
        self.cut(a, b);
        self.cut(b, a);
    }

    fn stall(&mut self, requests: (u32, u32), replies: (u32, u32)) {
        assert!(self.options.proxies, "only a proxy can cut a link");
        self.stalled_requests.insert(requests);
        self.stalled_replies.insert(replies);
        self.apply_cuts();
    }

    /// Cuts all links between a node and the others.
    pub fn isolate(&mut self, id: u32) {
        for other in (1..=self.nodes.len() as u32).filter(|&other| other != id) {
            self.break_link(id, other);
        }
    }

    /// Restores all links. The bytes that were held back arrive late.
    pub fn heal(&mut self) {
        self.stalled_requests.clear();
        self.stalled_replies.clear();
        self.apply_cuts();
    }

    fn apply_cuts(&self) {
        for (id, node) in (1..).zip(&self.nodes) {
            let callers = |stalled: &BTreeSet<(u32, u32)>| {
                stalled.iter().filter(|(_, to)| *to == id).map(|(from, _)| self.node(*from).pid()).collect()
            };
            if let Some(proxy) = &node.proxy {
                proxy.block(callers(&self.stalled_requests), callers(&self.stalled_replies));
            }
        }
    }

    /// All replicas of all vgroups, as one node sees them.
    pub async fn replicas(connection: &Connection) -> Vec<Replica> {
        let rows = super::query(connection, "SHOW VNODES").await;
        let replica = |row: client::Row<'_>| Replica {
            vgroup: row.by_name::<i64>("vgroup_id").unwrap() as u32,
            dnode: row.by_name::<i64>("dnode_id").unwrap() as u32,
            status: row.by_name("status").unwrap(),
        };
        rows.iter().map(replica).collect()
    }

    /// Waits until a node that is up leads `vgroup`, and returns it. Group 1 is the mnode.
    pub async fn leader(&self, vgroup: u32) -> u32 {
        let sql = match vgroup {
            1 => "SELECT id FROM information_schema.ins_mnodes WHERE `role` = 'leader'".to_owned(),
            _ => format!(
                "SELECT dnode_id FROM information_schema.ins_vnodes WHERE vgroup_id = {vgroup} AND status = 'leader'"
            ),
        };
        let (up, started) = (self.up(), Instant::now());
        let connection = self.connect_to(up[0]).await;
        loop {
            let rows = super::query(&connection, &sql).await;
            let leaders = Vec::from_iter(rows.iter().map(|row| row.get::<i64>(0).unwrap() as u32));
            match leaders[..] {
                [leader] if up.contains(&leader) => return leader,
                _ => assert!(started.elapsed() < PATIENCE, "group {vgroup} has the leaders {leaders:?}"),
            }
            tokio::time::sleep(super::pause_since(started)).await;
        }
    }

    /// Waits until each node that is up reports that all dnodes are ready, that the first mnodes are promoted, and
    /// that every group has one leader and otherwise only followers.
    pub async fn await_healthy(&mut self) {
        let started = Instant::now();
        for id in self.up() {
            assert!(!self.node_mut(id).server.has_exited(), "dnode {id} has exited");
            let connection = self.connect_to(id).await;
            while let Err(problem) = health(&connection).await {
                assert!(started.elapsed() < PATIENCE, "dnode {id} sees an unhealthy cluster: {problem}");
                tokio::time::sleep(super::pause_since(started)).await;
            }
        }
    }

    fn node_mut(&mut self, id: u32) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }
}

async fn health(connection: &Connection) -> Result<(), String> {
    let column =
        |rows: &Rows, name| Vec::from_iter(rows.iter().map(|row| row.by_name::<String>(name).unwrap()));
    let dnodes = column(&super::query(connection, "SHOW DNODES").await, "status");
    if dnodes.iter().any(|status| status != "ready") {
        return Err(format!("dnodes: {dnodes:?}"));
    }
    let mnodes = column(&super::query(connection, "SHOW MNODES").await, "role");
    // The leader promotes the first mnodes a moment after the third dnode is ready.
    if dnodes.len() >= MNODES && mnodes.len() < MNODES {
        return Err(format!("mnodes: {mnodes:?}"));
    }
    let mut groups = BTreeMap::from([(1, mnodes)]);
    for replica in Cluster::replicas(connection).await {
        groups.entry(replica.vgroup).or_default().push(replica.status);
    }
    for (group, roles) in groups {
        let count = |role: &str| roles.iter().filter(|found| *found == role).count();
        if count("leader") != 1 || count("follower") + 1 != roles.len() {
            return Err(format!("group {group}: {roles:?}"));
        }
    }
    // This comes from the heartbeats, which can be behind the reports.
    match super::number(connection, "SHOW CLUSTER ALIVE").await {
        1 => Ok(()),
        alive => Err(format!("alive: {alive}")),
    }
}

impl Node {
    fn went_down(&mut self) {
        self.is_up = false;
        self.proxy.iter_mut().for_each(Proxy::close);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let test = std::thread::current().name().unwrap_or("test").replace("::", "-");
        // Several processes may run the same test at once.
        let name = format!("{test}-{}", std::process::id());
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("cluster-logs").join(name);
        let _ = std::fs::create_dir_all(&dir);
        for (id, node) in (1..).zip(&self.nodes) {
            let (log, file) = (node.server.log(), dir.join(format!("dnode{id}.log")));
            let _ = std::fs::write(&file, &log);
            let tail = log.lines().skip(log.lines().count().saturating_sub(LOG_TAIL_LINES));
            eprintln!("--- the end of {}\n{}", file.display(), Vec::from_iter(tail).join("\n"));
        }
    }
}

/// The right to run one of [`CLUSTERS_MAX`] clusters. A test must not hold two.
pub struct Turn;

impl Turn {
    pub fn wait() -> Self {
        let mut running = RUNNING.0.lock();
        RUNNING.1.wait_while(&mut running, |running| *running >= CLUSTERS_MAX);
        *running += 1;
        Self
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *RUNNING.0.lock() -= 1;
        RUNNING.1.notify_one();
    }
}
