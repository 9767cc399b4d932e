use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::DnodeId;

use crate::network::Network;

/// How a group reaches its other replicas.
#[derive(Clone, Debug, Default)]
pub struct Replication {
    /// This node's network. Without one, the group is dnode 1 alone.
    pub network: Option<Arc<Network>>,
    /// The voters of a group whose directory is new; empty means this node alone. The first one campaigns first.
    pub initial_voters: Vec<DnodeId>,
}

impl Replication {
    /// This node's Raft id.
    pub(crate) fn node(&self) -> u64 {
        self.network.as_ref().map_or(DnodeId::FIRST, |network| network.node()).0.into()
    }
}

/// Frees disk space that the host can do without.
pub trait MakeRoom: Send + Sync + fmt::Debug {
    /// Whether some was freed, so that a write that found the disk full is worth another attempt. It may delete segments of
    /// the calling group, and must not wait for a proposal.
    fn make_room(&self) -> BoxFuture<'_, bool>;
}

/// Settings of one group. Disk, clock and state machine are given beside them.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// Names the group in traces: the vgroup's number, 1 for the mnode's group.
    pub group: u32,
    /// The other replicas.
    pub replication: Replication,
    /// Where the log and the group's own small files lie. Created if it is missing.
    pub dir: PathBuf,
    /// The log's settings.
    pub wal: wal::Options,
    /// What an acknowledgement guarantees while the group has no other member. With others, a quorum fsyncs first.
    pub fsync: Fsync,
    /// Whether a record is fsynced before the state machine sees it. For state that others act on at once.
    /// A replicated group also stores its commit index, so that its state never moves backwards across a restart.
    pub sync_before_apply: bool,
    /// Bound of what is proposed and not yet applied. [`enqueue`](crate::Group::enqueue) waits at the bound.
    pub in_flight_bytes_max: u32,
    /// Asked before a record is refused for lack of space, on a follower too.
    pub room: Option<Arc<dyn MakeRoom>>,
}

impl GroupOptions {
    /// Takes over a database's options of the log, as [`alter`](crate::Group::alter) does later.
    #[must_use]
    pub fn with_wal(mut self, options: &model::WalOptions) -> Self {
        let wal::Rolling { segment_bytes_max, roll_period_ns } = rolling_of(options);
        self.wal.segment_bytes_max = segment_bytes_max;
        self.wal.roll_period_ns = roll_period_ns;
        self.fsync = Fsync::from(options);
        self
    }

    /// The defaults for group `group` in `dir`.
    #[must_use]
    pub fn new(group: u32, dir: impl Into<PathBuf>) -> Self {
        Self {
            group,
            replication: Replication::default(),
            dir: dir.into(),
            wal: wal::Options::default(),
            fsync: Fsync::BeforeAck,
            sync_before_apply: false,
            in_flight_bytes_max: 16 << 20,
            room: None,
        }
    }
}

const NS_PER_S: i64 = 1_000_000_000;

/// When a segment is closed, as a database's options say.
pub(crate) fn rolling_of(options: &model::WalOptions) -> wal::Rolling {
    wal::Rolling {
        segment_bytes_max: options.segment_bytes(),
        roll_period_ns: i64::try_from(options.roll_period_s).unwrap_or(i64::MAX).saturating_mul(NS_PER_S),
    }
}

/// When the log is fsynced, and so what an acknowledged proposal survives. Votes and checkpoints are always fsynced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fsync {
    /// WAL_LEVEL 1, and WAL_LEVEL 2 with a period: answers after the write. A power loss costs at most what was written
    /// within the period and the duration of one fsync.
    Every {
        /// Milliseconds between the first write that is not on disk and the fsync.
        period_ms: u32,
    },
    /// WAL_LEVEL 2 with period 0: answers after an fsync that covers the record. One fsync serves all who wait.
    BeforeAck,
}

impl Fsync {
    /// Half a second, so that the fsync too ends within a second of the write.
    const BACKGROUND_PERIOD_MS: u32 = 500;

    /// How long a record that nobody waits for stays in the page cache only.
    pub(crate) fn background_period(self) -> Duration {
        let period_ms = match self {
            Self::Every { period_ms } => period_ms,
            Self::BeforeAck => Self::BACKGROUND_PERIOD_MS,
        };
        Duration::from_millis(period_ms.into())
    }
}

impl From<&model::WalOptions> for Fsync {
    fn from(options: &model::WalOptions) -> Self {
        match options {
            o if o.acknowledges_after_sync() => Self::BeforeAck,
            o if o.level >= 2 => Self::Every { period_ms: o.fsync_period_ms },
            _ => Self::Every { period_ms: Self::BACKGROUND_PERIOD_MS },
        }
    }
}
