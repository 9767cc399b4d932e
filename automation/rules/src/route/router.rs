//! Decides where one message goes next. It is synchronous, and calls no node.

use std::collections::VecDeque;

use model::rules::{Message, NodeId, Queue, Queued, Route, Uuid};
use model::{Code, Error, Result};

use super::{Failure, Outcome};
use crate::chain::{Chains, Graph, Link, Vertex};
use crate::nested;
use crate::output::{FAILURE, Output, SUCCESS};

/// The copies that connections and splits may make of one message.
pub(super) const BRANCHES_MAX: usize = 100_000;

/// The position of one branch of a message.
#[derive(Clone)]
pub(super) struct Position<'a> {
    graph: &'a Graph,
    pub vertex: &'a Vertex,
    pub callers: Vec<NodeId>,
    pub executions: u32,
    /// Whether it has passed an `acknowledge` node.
    pub is_detached: bool,
}

/// A message in front of a node.
pub(super) struct Step<'a> {
    pub at: Position<'a>,
    pub message: Message,
    /// Whether it is to be stored in the queue, which passes it to the node later.
    pub is_enqueued: bool,
}

/// The result of a [`Step`].
pub(super) enum Done {
    /// The node has answered. An error comes with the input if the node has a `Failure` connection.
    Ran(Result<Output>, Option<Message>),
    Enqueued(Result<()>),
}

/// The branches of one message.
pub(super) struct Router<'a> {
    chains: &'a Chains,
    enqueues_fanout: bool,
    is_only_executor: bool,
    /// The first waiting step. It spares a message without branches an allocation.
    head: Option<Step<'a>>,
    tail: VecDeque<Step<'a>>,
    branches: usize,
    /// The waiting and running steps that the pack waits for.
    attached: usize,
    /// Set when a limit is reached. No further step starts.
    is_aborted: bool,
    outcome: Outcome,
    /// Whether the failure in `outcome` is that of a detached branch, which the pack does not wait for.
    is_failure_detached: bool,
}

/// The part of a [`Position`] that moves from chain to chain.
struct Trail {
    callers: Vec<NodeId>,
    executions: u32,
    is_detached: bool,
}

impl<'a> Router<'a> {
    pub(super) fn new(chains: &'a Chains, queued: Queued, queue: &Queue, is_only_executor: bool) -> Self {
        let mut router = Self {
            chains,
            enqueues_fanout: queue.settings.enqueues_fanout,
            is_only_executor,
            head: None,
            tail: VecDeque::new(),
            branches: 0,
            attached: 0,
            is_aborted: false,
            outcome: Outcome::Success,
            is_failure_detached: false,
        };
        let Queued { mut message, route: Route { after, before, callers, executions } } = queued;
        let trail = Trail { callers, executions, is_detached: false };
        if let Some(target) = before {
            if let Some(at) = router.resume(target.node, trail) {
                router.push(Step { at, message, is_enqueued: false });
            }
        } else if let Some((node, relation)) = after {
            if let Some(at) = router.resume(node, trail) {
                router.leave(at, message, &[relation]);
            }
        } else if let Some(root) = chains.root_of(queue) {
            if root.takes_nested_values {
                nested::restore(&mut message);
            }
            router.enter(root.id, message, trail);
        } else {
            router.outcome = Outcome::Unrouted;
        }
        router
    }

    pub(super) fn next_step(&mut self) -> Option<Step<'a>> {
        self.head.take().or_else(|| self.tail.pop_front())
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.head.is_some() || !self.tail.is_empty()
    }

    /// Whether all branches that the pack waits for have succeeded.
    pub(super) fn has_succeeded(&self) -> bool {
        self.attached == 0 && (matches!(self.outcome, Outcome::Success) || self.is_failure_detached)
    }

    /// The outcome, once no step is waiting or running.
    pub(super) fn into_outcome(self) -> Outcome {
        self.outcome
    }

    /// Whether the outcome is a failure that does not concern the pack.
    pub(super) const fn has_detached_failure(&self) -> bool {
        self.is_failure_detached
    }

    pub(super) fn finish(&mut self, at: Position<'a>, done: Done) {
        if !at.is_detached {
            self.attached = self.attached.saturating_sub(1);
        }
        match done {
            Done::Ran(Ok(output), _) => self.follow(at, output),
            Done::Ran(Err(error), Some(input)) => self.leave_failed(at, input, error),
            Done::Ran(Err(error), None) | Done::Enqueued(Err(error)) => self.fail(&at, error),
            Done::Enqueued(Ok(())) => {}
        }
    }

    fn follow(&mut self, mut at: Position<'a>, output: Output) {
        match output {
            Output::Next(message, relation) => self.leave(at, message, &[relation]),
            Output::Switch(message, relations) => self.leave(at, message, &relations),
            Output::Split(messages) => {
                let links: Vec<_> = at.vertex.links.iter().filter(|link| link.is(SUCCESS)).collect();
                self.fan_out(&at, &messages, &links);
            }
            Output::Failure(message, error) => self.leave_failed(at, message, error),
            Output::Done => {}
            Output::Acknowledge(message) => {
                self.leave(Position { is_detached: true, ..at }, message, &[SUCCESS])
            }
            Output::Enter(message, chain) => {
                at.callers.push(at.vertex.info.id);
                self.enter(chain, message, at.into_trail());
            }
            Output::Leave(message) => {
                let relation = &at.vertex.info.name;
                let Some(caller) = at.callers.pop() else { return };
                if let Some(at) = self.resume(caller, at.into_trail()) {
                    self.leave(at, message, &[relation]);
                }
            }
        }
    }

    fn enter(&mut self, chain: Uuid, message: Message, trail: Trail) {
        if let Some(at) = self.locate(chain, Graph::first, trail) {
            self.arrive(at, message, false);
        }
    }

    /// Finds a node that the message's route names. `None` fails the branch.
    fn resume(&mut self, node: NodeId, trail: Trail) -> Option<Position<'a>> {
        let is_detached = trail.is_detached;
        let found = self.locate(node.chain, |graph| graph.find(node), trail);
        if found.is_none() {
            let compiled = self.chains.chain(node.chain);
            let chain = compiled.map_or_else(|| node.chain.to_string(), |found| found.source.name.clone());
            let text = "the next rule node for this message was renamed or removed";
            let error = Error::text(Code::RuleNotExist, text)
                .hint("add a node with the old name and type to the chain, and run RETRY DEAD LETTERS");
            // The failure of a chain that is not initialized has come first, and counts.
            self.end(Outcome::Failed(Box::new(Failure { chain, node: String::new(), error })), is_detached);
        }
        found
    }

    /// `None` ends the branch. It has failed if the chain is not initialized.
    fn locate(
        &mut self,
        chain: Uuid,
        find: impl FnOnce(&'a Graph) -> Option<&'a Vertex>,
        trail: Trail,
    ) -> Option<Position<'a>> {
        let Trail { callers, executions, is_detached } = trail;
        let found = match self.chains.chain(chain).map(|compiled| (compiled, &compiled.graph)) {
            Some((compiled, Err(error))) => {
                let failure = Failure {
                    chain: compiled.source.name.clone(),
                    node: String::new(),
                    error: error.clone(),
                };
                self.end(Outcome::Failed(Box::new(failure)), is_detached);
                return None;
            }
            Some((_, Ok(graph))) => find(graph).map(|vertex| (graph.as_ref(), vertex)),
            None => None,
        };
        if found.is_none() {
            tracing::debug!(%chain, "message ends at an empty or deleted chain, or at a deleted node");
        }
        found.map(|(graph, vertex)| Position { graph, vertex, callers, executions, is_detached })
    }

    fn leave_failed(&mut self, at: Position<'a>, mut message: Message, error: Error) {
        if !at.handles_failure() {
            return self.fail(&at, error);
        }
        message.metadata.set("error", error.message());
        self.leave(at, message, &[FAILURE]);
    }

    fn leave(&mut self, at: Position<'a>, message: Message, relations: &[impl AsRef<str>]) {
        let is_chosen = |link: &&Link| relations.iter().any(|relation| link.is(relation.as_ref()));
        let mut links = at.vertex.links.iter().filter(is_chosen);
        match (links.next(), links.next()) {
            (Some(link), None) => {
                if let Some(vertex) = at.graph.get(link.to) {
                    self.arrive(Position { vertex, ..at }, message, false);
                }
            }
            (Some(first), Some(second)) => {
                let links: Vec<_> = [first, second].into_iter().chain(links).collect();
                self.fan_out(&at, &[message], &links);
            }
            (None, _) if relations.iter().any(|relation| relation.as_ref().eq_ignore_ascii_case(FAILURE)) => {
                let cause = message.metadata.get("error").unwrap_or("it has chosen the relation Failure");
                self.fail(&at, Error::with(Code::NodeFailed, cause));
            }
            (None, _) => {}
        }
    }

    /// Sends every message along every link.
    fn fan_out(&mut self, from: &Position<'a>, messages: &[Message], links: &[&Link]) {
        let copies = messages.len().saturating_mul(links.len());
        self.branches = self.branches.saturating_add(copies);
        if self.branches > BRANCHES_MAX {
            let detail = format_args!("a message has more than {BRANCHES_MAX} branches");
            return self.abort(from, Error::with(Code::RuleLimit, detail));
        }
        // The copies that can come back share the remaining executions. Otherwise a loop would multiply them each round.
        let looping = messages.len().saturating_mul(links.iter().filter(|link| link.is_in_loop).count());
        let max = self.chains.executions_max;
        let share = max.saturating_sub(from.executions) / u32::try_from(looping.max(1)).unwrap_or(u32::MAX);
        for message in messages {
            for link in links {
                let Some(vertex) = from.graph.get(link.to) else { continue };
                let executions =
                    if link.is_in_loop { from.executions.max(max - share) } else { from.executions };
                let at = Position { vertex, executions, ..from.clone() };
                self.arrive(at, message.clone(), self.enqueues_fanout && copies > 1);
            }
        }
    }

    fn arrive(&mut self, at: Position<'a>, message: Message, is_enqueued: bool) {
        let is_enqueued = is_enqueued || (at.vertex.is_singleton && !self.is_only_executor);
        self.push(Step { at, message, is_enqueued });
    }

    fn push(&mut self, mut step: Step<'a>) {
        let max = self.chains.executions_max;
        if self.is_aborted {
            // A branch that is dropped must not count as a success.
            self.is_failure_detached &= step.at.is_detached;
            return;
        }
        if max > 0 && step.at.executions >= max {
            return self.fail(&step.at, Error::with(Code::TooManyNodes, format_args!("limit={max}")));
        }
        if !step.is_enqueued {
            step.at.executions = step.at.executions.saturating_add(1);
            step.at.is_detached |= step.at.vertex.node.acknowledges(&step.message);
        }
        self.attached += usize::from(!step.at.is_detached);
        if self.is_waiting() {
            self.tail.push_back(step);
        } else {
            self.head = Some(step);
        }
    }

    /// Fails the branch. The steps that are already waiting still run, and nothing follows them.
    fn abort(&mut self, at: &Position<'a>, error: Error) {
        self.is_aborted = true;
        self.fail(at, error);
    }

    fn fail(&mut self, at: &Position<'a>, error: Error) {
        let info = &at.vertex.info;
        let failure = Failure { chain: info.chain_name.clone(), node: info.name.clone(), error };
        self.end(Outcome::Failed(Box::new(failure)), at.is_detached);
    }

    /// The first bad outcome counts, and that of a branch in the pack comes before that of a detached one.
    fn end(&mut self, outcome: Outcome, is_detached: bool) {
        if matches!(self.outcome, Outcome::Success) || (self.is_failure_detached && !is_detached) {
            (self.outcome, self.is_failure_detached) = (outcome, is_detached);
        }
    }
}

impl Position<'_> {
    pub(super) fn handles_failure(&self) -> bool {
        self.vertex.links.iter().any(|link| link.is(FAILURE))
    }

    /// Fails a node that enters its own chain, or that the message has entered and not left.
    pub(super) fn refuse_loop(&self, output: Output) -> Output {
        let id = &self.vertex.info.id;
        match output {
            Output::Enter(message, chain) if chain == id.chain || self.callers.contains(id) => {
                Output::Failure(message, Error::of(Code::ChainLoop))
            }
            other => other,
        }
    }

    fn into_trail(self) -> Trail {
        Trail { callers: self.callers, executions: self.executions, is_detached: self.is_detached }
    }
}
