//! A consumer without a connection, for simulations that connect it to server components on virtual time.
//!
//! It uses the production state machine, encoder and decoder. The simulation carries the messages and replaces the
//! driver.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{Error, Result};
use proto::v1;

use super::config::ConsumerConfig;
use super::message::Message;
use super::offsets::Commit;
use super::settings::ConsumerSettings;
use super::state::{Outgoing, State, Step};
use super::state_settings;
use super::wire::{self, Decoded, Decoder};

/// A consumer that the simulation drives call by call.
#[derive(Debug)]
pub struct SimConsumer {
    id: u64,
    config: ConsumerSettings,
    state: State,
    decoder: Decoder,
    session: u64,
}

/// Commits to send. Pass them to [`SimConsumer::committed`] with their results.
#[derive(Clone, Debug)]
pub struct SimCommits(Vec<Commit>);

impl SimConsumer {
    /// Creates a consumer that is not subscribed.
    #[must_use]
    pub fn new(id: u64, config: ConsumerConfig) -> Self {
        let config = ConsumerSettings::from(config);
        let state = State::new(state_settings(&config));
        Self { id, config, state, decoder: Decoder::default(), session: 0 }
    }

    /// The request for a set of topics.
    #[must_use]
    pub fn subscription(&self, topics: Vec<String>) -> v1::SubscribeRequest {
        wire::subscription(self.id, &self.config, topics, String::new())
    }

    /// The requested topics, to subscribe to again after a reconnect.
    #[must_use]
    pub fn requested(&self) -> Vec<String> {
        self.state.requested()
    }

    /// Records that the coordinator has accepted `topics`.
    pub fn accepted(&mut self, topics: BTreeSet<String>, now: Duration) {
        self.state.accepted(topics, now);
    }

    /// Whether `topics` omits a topic of the current subscription.
    #[must_use]
    pub fn leaves_topics(&self, topics: &BTreeSet<String>) -> bool {
        self.state.removes_topics(topics)
    }

    /// Whether the consumer has its assignment.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.state.is_ready()
    }

    /// Records that the consumer has asked to leave its group.
    pub fn leaving(&mut self) {
        self.state.leaving();
    }

    /// Whether the coordinator has confirmed that the consumer left.
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.state.has_left()
    }

    /// Records that the consumer has left its group.
    pub fn unsubscribed(&mut self) {
        self.state.unsubscribed();
    }

    /// Records that the coordinator has removed the consumer.
    pub fn gone(&mut self, error: &Error) {
        self.state.removed(error);
    }

    /// Starts a consume stream, and returns its first request.
    pub fn connected(&mut self) -> v1::ConsumeRequest {
        self.decoder = Decoder::default();
        self.session = self.state.connected();
        wire::open(self.id, &self.config, &self.state.settings, 0)
    }

    /// Records the end of the stream.
    pub fn disconnected(&mut self) {
        self.state.disconnected();
    }

    /// The next request of the stream.
    pub fn next_request(&mut self) -> Option<v1::ConsumeRequest> {
        match self.state.next_request(self.session) {
            Outgoing::Request(request) => Some(wire::to_wire(request, self.config.auto_offset_reset)),
            Outgoing::Nothing | Outgoing::Ended => None,
        }
    }

    /// Applies a response of the stream.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub fn received(&mut self, response: v1::ConsumeResponse, now: Duration) -> Result<()> {
        match self.decoder.decode(response)? {
            Some(Decoded::Vgroup(incoming)) => {
                self.state.received(incoming.key, incoming.generation, incoming.event, now);
            }
            Some(Decoded::Denied(topics)) => self.state.denied(&topics),
            None => {}
        }
        Ok(())
    }

    /// Applies a new assignment.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub fn assign(&mut self, assignment: v1::Assignment) -> Result<()> {
        self.state.assign(assignment).map(drop)
    }

    /// Begins a poll, and returns the automatic commits that are due.
    ///
    /// # Errors
    /// As [`Consumer::poll`](super::Consumer::poll).
    pub fn enter_poll(&mut self, now: Duration) -> Result<SimCommits> {
        self.state.enter_poll(now).map(SimCommits)
    }

    /// The next prefetched message.
    ///
    /// # Errors
    /// As [`Consumer::poll`](super::Consumer::poll).
    pub fn take(&mut self, now: Duration) -> Result<Option<Message>> {
        match self.state.take(now)? {
            Step::Message(message) => Ok(Some(*message)),
            Step::Wait { .. } => Ok(None),
        }
    }

    /// Commits the position after a message.
    ///
    /// # Errors
    /// As [`Consumer::commit_sync`](super::Consumer::commit_sync).
    pub fn commit_message(&mut self, message: &Message) -> Result<SimCommits> {
        self.state.commit_message(message).map(|commit| SimCommits(commit.into_iter().collect()))
    }

    /// Commits all positions.
    ///
    /// # Errors
    /// As [`Consumer::commit_all_sync`](super::Consumer::commit_all_sync).
    pub fn commit_all(&mut self) -> Result<SimCommits> {
        self.state.commit_all().map(SimCommits)
    }

    /// The request for commits.
    #[must_use]
    pub fn commit_request(&self, commits: &SimCommits) -> v1::CommitRequest {
        wire::commits(self.id, &self.config, &commits.0)
    }

    /// Records the result of each commit.
    pub fn committed(&mut self, commits: &SimCommits, results: &[Result<()>]) {
        for (commit, result) in commits.0.iter().zip(results) {
            self.state.commit_done(commit, result);
        }
    }

    /// A hand-over that is ready: the commits to send first, and then the release.
    pub fn next_release(&mut self) -> Option<(SimCommits, v1::ReleaseRequest)> {
        let release = self.state.next_release()?;
        let (topic, hand_over) = (release.topic, release.hand_over);
        Some((SimCommits(release.commits), v1::ReleaseRequest { consumer: self.id, topic, hand_over }))
    }

    /// The next heartbeat.
    pub fn heartbeat(&mut self) -> v1::HeartbeatRequest {
        self.state.heartbeat(self.id)
    }

    /// Records the response to a heartbeat, or `None` if it failed.
    pub fn heartbeat_done(&mut self, request: &v1::HeartbeatRequest, answer: Option<&v1::HeartbeatResponse>) {
        match answer {
            Some(answer) => self.state.denied(&answer.denied_topics),
            None => self.state.heartbeat_failed(request),
        }
    }
}

impl SimCommits {
    /// Whether there are no commits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
