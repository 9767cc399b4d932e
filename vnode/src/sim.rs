//! A synchronous vnode, for simulations on virtual time. Only builds with debug assertions have it.
//!
//! It uses the production code for validation, record encoding, the WAL, the state machine and subscription readers. It
//! models only the queue before the WAL and, in place of Raft, the moment at which a queued record commits:
//! [`SimVnode::apply_next`].

use std::collections::VecDeque;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Clock, DatabaseInfo, Error, Result, Version, VgroupId};
use parking_lot::{RwLock, RwLockReadGuard};
use wal::{Disk, NewRecord, Options, Wal};

use crate::propose::{
    self, Checked, CommitRequest, Context, Order, Overlay, RecordBuilder, SchemaBlocks, WriteRequest,
    control, order, write,
};
use crate::state::VnodeState;
use crate::store::{CompressionLevels, Manifest, Store, StoreOptions};
use crate::subscribe::{
    Core, Log, Read, ReadTracker, Resolved, SubscribeRequest, TopicCache, resolve, start_record,
    stored_position,
};
use crate::vnode::orders::note_order;

/// Identifies a queued record.
pub type Ticket = u64;

const DIR: &str = "vnode";
/// As in a Raft group's log.
const FIRST: Version = Version(1);

/// A vnode that its caller drives step by step.
pub struct SimVnode {
    vgroup: VgroupId,
    database: Arc<DatabaseInfo>,
    clock: Arc<dyn Clock>,
    disks: SimDisks,
    wal: Wal,
    state: Arc<RwLock<VnodeState>>,
    /// Shared by all vnodes of a simulation, which use the same topic ids.
    topics: Arc<TopicCache>,
    tracker: Arc<ReadTracker>,
    overlay: Overlay,
    schemas: SchemaBlocks,
    queue: VecDeque<(Ticket, Checked, i64)>,
    tickets: Ticket,
    next_row: u64,
}

/// The in-memory disks of one vnode.
pub struct SimDisks {
    /// Holds the WAL. Crash it to simulate a power loss.
    pub wal: Arc<dyn Disk>,
    /// Holds the store's directory, which stays empty because nothing is flushed.
    pub data: Arc<dyn Disk>,
}

/// Compiled topics, shared by the vnodes of one simulation.
#[derive(Clone, Debug, Default)]
pub struct SimTopics(Arc<TopicCache>);

impl SimVnode {
    /// Creates a vnode without tables.
    ///
    /// # Errors
    /// None is known.
    pub fn new(
        vgroup: VgroupId,
        database: Arc<DatabaseInfo>,
        clock: Arc<dyn Clock>,
        disks: SimDisks,
        topics: &SimTopics,
    ) -> Result<Self> {
        let wal = open_wal(&disks.wal, clock.now_ns())?;
        let state = Arc::new(RwLock::new(empty(&database, &disks.data)?));
        Ok(Self {
            vgroup,
            database,
            clock,
            disks,
            wal,
            state,
            topics: Arc::clone(&topics.0),
            tracker: Arc::new(ReadTracker::new(vgroup)),
            overlay: Overlay::default(),
            schemas: SchemaBlocks::default(),
            queue: VecDeque::new(),
            tickets: 0,
            next_row: 0,
        })
    }

    /// The applied state.
    pub fn state(&self) -> RwLockReadGuard<'_, VnodeState> {
        self.state.read()
    }

    /// Queues rows.
    ///
    /// # Errors
    /// Invalid rows.
    pub fn write(&mut self, request: WriteRequest) -> Result<Ticket> {
        let context = self.context();
        let validated = write::validate(&self.state, &context, None, &request)?;
        let mut resolved = {
            let state = self.state.read();
            self.overlay.remove_applied(&state);
            write::resolve(&state, &self.overlay, &mut self.schemas, &context, validated)?
        };
        for (name, child) in std::mem::take(&mut resolved.children) {
            self.overlay.add(name, child);
        }
        let mut record = RecordBuilder::default();
        record.add(resolved);
        let rows = record.rows();
        let checked = record.checked(self.next_row)?;
        self.next_row += rows;
        Ok(self.queue(checked, context.now_ns))
    }

    /// Queues a commit. `None` if there is nothing to do.
    ///
    /// # Errors
    /// As [`Vnode::commit`](crate::Vnode::commit).
    pub fn commit(&mut self, request: CommitRequest) -> Result<Option<Ticket>> {
        let is_idle = self.queue.is_empty();
        let checked = control::commit(&self.state.read(), request, is_idle)?;
        Ok(checked.map(|checked| self.queue(checked, self.clock.now_ns())))
    }

    /// As [`Vnode::carry_out`](crate::Vnode::carry_out), without the fsync.
    ///
    /// # Errors
    /// The order is late.
    pub fn carry_out(&mut self, order: &Order, issued_at: Option<Version>) -> Result<()> {
        let mut is_change = false;
        self.exclusive(|state, context, _| order::check(state, context, order, issued_at, &mut is_change))?;
        note_order(&self.tracker, order, is_change);
        Ok(())
    }

    /// Commits and applies the oldest queued record.
    ///
    /// # Errors
    /// WAL errors.
    pub fn apply_next(&mut self) -> Result<Option<Ticket>> {
        let Some((ticket, checked, time_ns)) = self.queue.pop_front() else { return Ok(None) };
        let Checked { kind, flags, body, schemas } = checked;
        let version = self.wal.next_version().max(FIRST);
        let record = NewRecord { term: 1, time_ns, kind, flags, body: body.clone(), schemas };
        self.wal.append(version, &[record], time_ns).map_err(Error::internal)?;
        self.state.write().apply_record(version, time_ns, kind, &body);
        Ok(Some(ticket))
    }

    /// Number of queued records.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Fsyncs the log, as a [`Vnode`](crate::Vnode) does before it answers a control record.
    ///
    /// # Errors
    /// WAL errors.
    pub fn sync(&self) -> Result<()> {
        self.wal.sync().map(drop).map_err(Error::internal)
    }

    /// Reopens the WAL after its disk has crashed. Returns the version after the last surviving record. Recovery
    /// continues with [`pad`](Self::pad) and [`restart`](Self::restart).
    ///
    /// # Errors
    /// WAL errors.
    pub fn reopen_wal(&mut self) -> Result<Version> {
        self.wal = open_wal(&self.disks.wal, self.clock.now_ns())?;
        Ok(self.wal.next_version())
    }

    /// See [`Wal::pad`].
    ///
    /// # Errors
    /// WAL errors.
    pub fn pad(&mut self) -> Result<()> {
        self.restart()?;
        let note = raft::StateMachine::padding_note(&*self.state.read(), 1);
        self.wal.pad(1, note, self.clock.now_ns()).map_err(Error::internal)
    }

    /// Simulates a leader change: rebuilds the state from the WAL, and discards the queued records.
    ///
    /// # Errors
    /// WAL errors.
    pub fn restart(&mut self) -> Result<()> {
        let mut state = empty(&self.database, &self.disks.data)?;
        let mut reader = self.wal.reader(FIRST);
        while let Some(record) = reader.next().map_err(Error::internal)? {
            state.apply_record(record.version, record.time_ns, record.kind, &record.body);
        }
        self.overlay = Overlay::default();
        self.next_row = state.rows.next();
        self.state = Arc::new(RwLock::new(state));
        self.tracker = Arc::new(ReadTracker::new(self.vgroup));
        self.schemas = SchemaBlocks::default();
        self.queue.clear();
        Ok(())
    }

    /// As [`Vnode::subscribe`](crate::Vnode::subscribe).
    ///
    /// # Errors
    /// The same.
    pub fn subscribe(&mut self, request: SubscribeRequest) -> Result<SimReader> {
        let retained = self.wal.first_version();
        let resolved = resolve(&self.state.read(), &self.tracker, retained, &request)?;
        let (position, skipped) = match resolved {
            Resolved::At { position, skipped } => (position, skipped),
            Resolved::Latest => (self.record_latest(&request)?, None),
        };
        let log = Log {
            wal: self.wal.handle(),
            state: Arc::clone(&self.state),
            clock: Arc::clone(&self.clock),
            tracker: Arc::clone(&self.tracker),
        };
        Ok(SimReader { core: Core::new(log, request, position, skipped), topics: Arc::clone(&self.topics) })
    }

    fn record_latest(&mut self, request: &SubscribeRequest) -> Result<Version> {
        let here = self.state.read().applied().next();
        let checked = start_record(&self.state.read(), request)?;
        if let Some(checked) = checked {
            let ticket = self.queue(checked, self.clock.now_ns());
            while self.apply_next()?.is_some_and(|applied| applied != ticket) {}
        }
        self.sync()?;
        Ok(stored_position(&self.state.read(), request).unwrap_or(here))
    }

    /// Applies records with nothing else in flight.
    fn exclusive(
        &mut self,
        check: impl FnOnce(&VnodeState, &Context, &mut Overlay) -> Result<Vec<Checked>>,
    ) -> Result<()> {
        while self.apply_next()?.is_some() {}
        let context = self.context();
        let checked = {
            let state = self.state.read();
            self.overlay.remove_applied(&state);
            check(&state, &context, &mut self.overlay)?
        };
        for checked in checked {
            self.queue(checked, context.now_ns);
            self.apply_next()?;
        }
        Ok(())
    }

    fn queue(&mut self, checked: Checked, time_ns: i64) -> Ticket {
        self.tickets += 1;
        self.queue.push_back((self.tickets, checked, time_ns));
        self.tickets
    }

    fn context(&self) -> propose::Context {
        Context {
            vgroup: self.vgroup,
            database: Arc::clone(&self.database),
            now_ns: self.clock.now_ns(),
            term: 1,
        }
    }
}

fn open_wal(disk: &Arc<dyn Disk>, now_ns: i64) -> Result<Wal> {
    let options =
        Options { filler_bytes: 0, read_bytes: 4 << 10, reserved_versions: 8, ..Options::default() };
    let (wal, _) = Wal::open(Arc::clone(disk), Path::new(DIR), options, now_ns).map_err(Error::internal)?;
    Ok(wal)
}

fn empty(database: &DatabaseInfo, disk: &Arc<dyn Disk>) -> Result<VnodeState> {
    let options = StoreOptions {
        dir: PathBuf::from(DIR).join("data"),
        precision: database.options.precision,
        duration_ticks: database.options.duration_ticks(),
        levels: CompressionLevels::default(),
        memory: Arc::default(),
    };
    let store = Store::new(options, Arc::clone(disk), Manifest::default())?;
    Ok(VnodeState::new(store, Version(0), i64::MIN, 1))
}

impl fmt::Debug for SimVnode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimVnode").field("vgroup", &self.vgroup).finish_non_exhaustive()
    }
}

/// One consumer's reader of one topic.
#[derive(Debug)]
pub struct SimReader {
    core: Core,
    topics: Arc<TopicCache>,
}

impl SimReader {
    /// As [`Subscription::read`](crate::subscribe::Subscription::read), without a deadline.
    ///
    /// # Errors
    /// The same.
    pub fn read(&mut self) -> Result<Read> {
        self.core.read(&self.topics, i64::MAX)
    }

    /// Next version to read.
    #[must_use]
    pub const fn position(&self) -> Version {
        self.core.position()
    }

    /// The last applied version at the time of the last read. The reader waits for a later one.
    #[must_use]
    pub const fn seen(&self) -> Version {
        self.core.seen()
    }
}
