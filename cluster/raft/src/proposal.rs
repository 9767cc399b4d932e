use bytes::Bytes;

/// What a leader wants in the log. The body is shared on its way to disk and to the state machine, never copied.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// What the body is. [`wal::Kind::Membership`] and [`wal::Kind::Noop`] are the group's own and refused.
    pub kind: wal::Kind,
    /// Stored and handed back.
    pub flags: u8,
    /// Receive time, nanoseconds since the epoch. A time below that of the record before it is raised to that one's,
    /// unless the clock is far behind that record too.
    pub time_ns: i64,
    /// The body.
    pub body: Bytes,
    /// The schema blocks that a reader needs for this body.
    pub schemas: Vec<wal::SchemaBlock>,
    /// How many writers wait for the answer. The next fsync briefly waits for their next writes. A commit of an offset counts
    /// as 0. With `None`, a group of one answers without an fsync, which follows in the background.
    pub writers: Option<u32>,
}

impl Proposal {
    /// What the proposal takes in the log at most.
    pub(crate) fn log_bytes(&self) -> u64 {
        let schemas = self.schemas.iter().map(|schema| wal::record_bytes(schema.bytes.len()));
        schemas.fold(wal::record_bytes(self.body.len()), u64::saturating_add)
    }
}

/// A committed record.
#[derive(Clone, Debug)]
pub struct Committed {
    /// Its place in the log.
    pub version: wal::Version,
    /// Receive time, nanoseconds since the epoch.
    pub time_ns: i64,
    /// What the body is.
    pub kind: wal::Kind,
    /// The body, starting on 8 bytes in memory at least. Of a proposal of this process its own bytes; after a restart a
    /// slice of what the log's reader read, which it keeps alive: copy it out where a small body is kept for long.
    pub body: Bytes,
}

impl From<wal::Record> for Committed {
    fn from(record: wal::Record) -> Self {
        let wal::Record { version, time_ns, kind, body, .. } = record;
        Self { version, time_ns, kind, body }
    }
}

/// What the records of a group change. Synchronous and total: a committed record cannot be refused, so everything that
/// could be wrong with it is settled before it is proposed.
pub trait StateMachine: Send + Sync + 'static {
    /// Takes in the next record. Called once for every version from the checkpoint on, in order, the group's own kinds
    /// included (so that a state machine can note how far it is); after a restart again from the checkpoint on.
    fn apply(&mut self, record: &Committed);

    /// Whether the state should free memory before it takes more records. Records from other nodes wait briefly for
    /// that. The leader's own do not, because their proposer applies backpressure.
    fn is_full(&self) -> bool {
        false
    }

    /// The body of the first no-op that pads the log after an unclean stop. It is applied like any record, and is durable
    /// before the group serves.
    ///
    /// `terms` counts the terms from the last surviving record to the padding. Each padding has a term of its own, so
    /// the lost records held fewer paddings than that.
    fn padding_note(&self, _terms: u64) -> Bytes {
        Bytes::new()
    }
}
