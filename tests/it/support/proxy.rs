//! A loopback TCP proxy in front of one node, which can stall the connections of chosen processes.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Instant;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Mutex, OnceCell, watch};
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};

use super::ReservedPort;

/// Proxies have their own thread, so that they keep forwarding while a test blocks.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime"));

/// The processes on whose connections the bytes of one direction are stalled.
type Blocked = watch::Receiver<BTreeSet<u32>>;

pub struct Proxy {
    port: ReservedPort,
    target: SocketAddr,
    /// For the bytes to the target, and for those from it.
    blocked: [watch::Sender<BTreeSet<u32>>; 2],
    changes_plan_encoding: bool,
    listener: Option<JoinHandle<()>>,
}

impl Proxy {
    /// A proxy that does not listen yet.
    pub fn new(target: SocketAddr, changes_plan_encoding: bool) -> Self {
        Self {
            port: ReservedPort::new(),
            target,
            blocked: Default::default(),
            changes_plan_encoding,
            listener: None,
        }
    }

    pub fn address(&self) -> SocketAddr {
        self.port.address
    }

    pub fn open(&mut self) {
        self.close();
        let listener = self.port.listen();
        listener.set_nonblocking(true).expect("a non-blocking socket");
        let blocked = self.blocked.each_ref().map(watch::Sender::subscribe);
        self.listener =
            Some(RUNTIME.spawn(accept(listener, self.target, blocked, self.changes_plan_encoding)));
    }

    /// Closes all connections and refuses new ones, as the port of a dead process does.
    pub fn close(&mut self) {
        if let Some(listener) = self.listener.take() {
            listener.abort();
            let _cancelled = futures::executor::block_on(tokio::task::coop::unconstrained(listener));
        }
    }

    /// Holds back the bytes from the processes `senders` and to the processes `receivers`, on the connections that they
    /// open. The bytes are delivered when the block is lifted.
    pub fn block(&self, senders: BTreeSet<u32>, receivers: BTreeSet<u32>) {
        self.blocked[0].send_replace(senders);
        self.blocked[1].send_replace(receivers);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.close();
    }
}

async fn accept(
    listener: std::net::TcpListener,
    target: SocketAddr,
    blocked: [Blocked; 2],
    changes_plan_encoding: bool,
) {
    let listener = TcpListener::from_std(listener).expect("a listener");
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(forward(client, target, blocked.clone(), changes_plan_encoding));
        while connections.try_join_next().is_some() {}
    }
}

async fn forward(
    mut client: TcpStream,
    target: SocketAddr,
    [senders, receivers]: [Blocked; 2],
    changes_plan_encoding: bool,
) -> std::io::Result<()> {
    let ports = (client.peer_addr()?.port(), client.local_addr()?.port());
    let link = Link { ports, accepted_at: Instant::now(), inode: OnceCell::new(), changes_plan_encoding };
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    tokio::try_join!(link.copy(from_client, to_server, senders), link.copy(from_server, to_client, receivers))
        .map(drop)
}

/// One proxied connection.
struct Link {
    /// The local and the remote port of the client's socket.
    ports: (u16, u16),
    accepted_at: Instant,
    /// The inode of that socket. It is looked up only once something is blocked.
    inode: OnceCell<Option<String>>,
    changes_plan_encoding: bool,
}

impl Link {
    async fn copy(
        &self,
        mut from: ReadHalf<'_>,
        mut to: WriteHalf<'_>,
        mut blocked: Blocked,
    ) -> std::io::Result<()> {
        let mut buffer = vec![0; 64 << 10];
        // Marks the current block list as unchecked.
        blocked.mark_changed();
        loop {
            let length = from.read(&mut buffer).await?;
            while blocked.has_changed().unwrap_or(false) {
                let pids = blocked.borrow_and_update().clone();
                if self.is_opened_by(&pids).await {
                    blocked.changed().await.map_err(std::io::Error::other)?;
                    blocked.mark_changed();
                }
            }
            if length == 0 {
                return to.shutdown().await;
            }
            if self.changes_plan_encoding {
                change_plan_encoding(&mut buffer[..length]);
            }
            to.write_all(&buffer[..length]).await?;
        }
    }

    async fn is_opened_by(&self, pids: &BTreeSet<u32>) -> bool {
        if pids.is_empty() {
            return false;
        }
        let inode = self.inode.get_or_init(|| socket_inode(self.ports, self.accepted_at)).await;
        inode.as_ref().is_some_and(|inode| pids.iter().any(|&pid| has_socket(pid, inode)))
    }
}

/// Changes the value of the header `x-tidemark-plan-encoding` to `10`. HPACK sends it as text only once on a connection.
fn change_plan_encoding(bytes: &mut [u8]) {
    /// The name in HPACK's Huffman code, and the length of a value of two digits.
    const NAME: &[u8] = b"\xf2\xb2\x4d\x21\x69\x1d\x9d\x56\xae\x81\xd4\xb1\x6a\x21\xe4\x35\x53\x7f\x82";
    const TEN: &[u8] = b"\x08\x3f";
    if let Some(start) = bytes.windows(NAME.len() + TEN.len()).position(|window| window.starts_with(NAME)) {
        bytes[start + NAME.len()..][..TEN.len()].copy_from_slice(TEN);
    }
}

/// The inode of a socket that existed at `since`.
///
/// Listing the sockets of a busy machine is slow. So all links share a list, and it is not read in the proxies' thread, where
/// it would stall the links that are meant to work.
async fn socket_inode((local, remote): (u16, u16), mut since: Instant) -> Option<String> {
    static SOCKETS: Mutex<Option<(Instant, String)>> = Mutex::const_new(None);
    let addresses = format!("0100007F:{local:04X} 0100007F:{remote:04X}");
    // The kernel can skip a line while other sockets open and close.
    for _ in 0..3 {
        let mut sockets = SOCKETS.lock().await;
        if sockets.as_ref().is_none_or(|(read_at, _)| *read_at <= since) {
            let read = || (Instant::now(), std::fs::read_to_string("/proc/net/tcp").expect("/proc/net/tcp"));
            *sockets = Some(spawn_blocking(read).await.ok()?);
        }
        let (read_at, list) = sockets.as_ref()?;
        if let Some(line) = list.lines().find(|line| line.contains(&addresses)) {
            return line.split_whitespace().nth(9).map(str::to_owned);
        }
        since = *read_at;
    }
    None
}

fn has_socket(pid: u32, inode: &str) -> bool {
    let socket = format!("socket:[{inode}]");
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors
        .filter_map(|entry| std::fs::read_link(entry.path()).ok())
        .any(|link| link.as_os_str() == &*socket)
}
