//! The consumer's state machine, without clock, tasks or sockets. It takes events and the time, and returns requests,
//! messages and errors. Behaviour and error codes follow TDengine's TMQ.
//!
//! `subscription` follows the topics and the assignment, `stream` sends requests, `receive` applies their responses, `poll`
//! hands out the messages, and `heartbeat` reports progress. Beside this module, `offsets` has positions and commits,
//! `snapshot` their rules in snapshot mode, and `hand_over` revoked and offline vgroups. `driver` does the I/O.

mod heartbeat;
mod poll;
mod receive;
mod stream;
mod subscription;
mod vgroup;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error};

pub(crate) use self::poll::Step;
pub(crate) use self::receive::{Event, Received};
pub(crate) use self::stream::{Outgoing, Request};
pub(super) use self::vgroup::{Reading, VgroupState};
use super::key::{Key, TopicInfo};
use super::settings::AutoOffsetReset;
use super::unavailable::UnavailableVgroups;

/// The settings that affect the state machine.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) reset: AutoOffsetReset,
    /// `None`: off.
    pub(crate) auto_commit_interval: Option<Duration>,
    /// Whether the server stores the group's start as its offset.
    pub(crate) commits_start: bool,
    pub(crate) replay: bool,
    /// `None`: the pace of the original writes.
    pub(crate) replay_speed: Option<f64>,
    pub(crate) snapshot: bool,
    pub(crate) messages_ahead: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Never subscribed.
    Init,
    /// Unsubscribed, or waiting for the first assignment.
    Idle,
    Ready,
    /// The group's coordinator no longer knows the consumer, or the application closed it.
    Closed(Closed),
}

/// Why a consumer is closed. Unlike an [`Error`], it can be compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Closed {
    code: Code,
    text: String,
    help: String,
}

impl Closed {
    fn by(error: &Error) -> Self {
        Self { code: error.code(), text: error.message().to_owned(), help: error.help().to_owned() }
    }

    fn error(&self) -> Error {
        Error::text(self.code, self.text.clone()).hint(self.help.clone())
    }
}

#[derive(Debug)]
pub(super) struct Queued {
    pub(super) key: Key,
    message: Box<Received>,
    /// Only filtered records follow the message, up to this version.
    trailing: Option<u64>,
}

/// A consumer's whole state.
#[derive(Debug)]
pub(crate) struct State {
    pub(super) settings: Settings,
    pub(super) phase: Phase,
    requested: BTreeSet<String>,
    /// The topics of a subscribe request that the coordinator may have accepted already.
    requesting: Option<BTreeSet<String>>,
    pub(super) topics: BTreeMap<u64, Arc<TopicInfo>>,
    pub(super) vgroups: BTreeMap<Key, VgroupState>,
    pub(super) unavailable: UnavailableVgroups,
    pub(super) denied: BTreeSet<u64>,
    pub(super) queue: VecDeque<Queued>,
    /// Errors that stopped a vgroup. Each is reported after the messages that arrived before it.
    pub(super) errors: VecDeque<(Key, Error)>,
    pub(super) requests: VecDeque<Request>,
    connected: bool,
    /// Messages that the server may still send.
    credit: u32,
    pub(super) generation: u64,
    pub(super) sequence: u64,
    polled: bool,
    /// The last heartbeat reported a poll.
    reported_poll: bool,
    /// The number of waiting polls. They count as liveness for as long as they wait.
    waiting: u32,
    auto_commit_due: Duration,
    ready: bool,
    left: bool,
    leaving: bool,
    /// Number of the current consume stream.
    session: u64,
    /// Sessions that the server has answered.
    connections: u64,
    /// The error that ended the last connection, while reconnecting.
    lost: Option<Error>,
    /// Topics whose table exists in no vgroup.
    without_table: BTreeSet<u64>,
    /// By topic name and vgroup.
    pub(super) positions_at_removal: BTreeMap<(String, u32), i64>,
    /// The host of the remote client, if the consumer relays its messages to one.
    pub(super) relay_host: Option<String>,
    /// When the server was created or restored, as of the latest assignment that told it; 0 before that.
    origin_ns: i64,
    /// Newly assigned vgroups start paused.
    pub(super) pauses_new: bool,
}

impl State {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            settings,
            phase: Phase::Init,
            requested: BTreeSet::new(),
            requesting: None,
            topics: BTreeMap::new(),
            vgroups: BTreeMap::new(),
            unavailable: UnavailableVgroups::default(),
            denied: BTreeSet::new(),
            queue: VecDeque::new(),
            errors: VecDeque::new(),
            requests: VecDeque::new(),
            connected: false,
            credit: 0,
            generation: 0,
            sequence: 0,
            polled: false,
            reported_poll: false,
            waiting: 0,
            auto_commit_due: Duration::ZERO,
            ready: false,
            left: false,
            leaving: false,
            session: 0,
            connections: 0,
            lost: None,
            without_table: BTreeSet::new(),
            positions_at_removal: BTreeMap::new(),
            relay_host: None,
            origin_ns: 0,
            pauses_new: false,
        }
    }
}
