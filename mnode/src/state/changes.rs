//! Applies a change once, however often a node sends it.
//!
//! The state remembers the last [`CHANGES_MAX`] changes by id. An id also names a version that precedes the change, so an
//! unknown id is known to be new unless a later change has been forgotten.

use model::{Code, Error, Result, Version};
use serde::{Deserialize, Serialize};

use super::{Command, Event, MnodeState};

/// The number of changes that the state remembers.
pub(super) const CHANGES_MAX: usize = 4_096;

/// Identifies one attempt to send a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeId {
    /// A random number, the same for every attempt.
    pub random: u64,
    /// The sender's metadata version before the first attempt, the same for every attempt.
    pub after: Version,
    /// 0 at first, and higher with each resend.
    pub attempt: u32,
}

/// A command with the id of the attempt that brought it.
#[derive(Clone, Debug, PartialEq)]
pub struct Identified {
    /// The attempt.
    pub id: ChangeId,
    /// `None` if the attempt was answered without a command. An earlier attempt that arrives later is then refused.
    pub command: Option<Box<Command>>,
}

/// The most recent changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    /// Oldest first.
    pub(super) recent: Vec<Change>,
    /// The version of the newest change that was removed from `recent`.
    pub(super) forgotten: Version,
}

/// What became of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(super) random: u64,
    pub(super) attempt: u32,
    pub(super) version: Version,
    /// False if it was refused or rolled back. A later attempt may then apply it.
    pub(super) is_applied: bool,
    pub(super) is_unchanged: bool,
    pub(super) intent: Option<u64>,
}

impl Change {
    /// The event that gives a resend this outcome.
    pub(crate) const fn repeated(&self) -> Event {
        Event::Repeated { is_unchanged: self.is_unchanged, intent: self.intent }
    }
}

impl Changes {
    fn remember(&mut self, change: Change) {
        let recent = &mut self.recent;
        recent.retain(|known| known.random != change.random);
        recent.push(change);
        if recent.len() > CHANGES_MAX {
            self.forgotten = recent.remove(0).version;
        }
    }

    /// Lets a later attempt apply the change that began `intent`.
    pub(super) fn roll_back(&mut self, intent: u64) {
        let recent = &mut self.recent;
        if let Some(change) = recent.iter_mut().find(|change| change.intent == Some(intent)) {
            change.is_applied = false;
        }
    }
}

impl MnodeState {
    /// The outcome of the change, or `None` if this attempt may apply it.
    ///
    /// # Errors
    /// [`Code::OutcomeUnknown`] if the change may have been forgotten, or if this or a later attempt has failed.
    pub(crate) fn applied_change(&self, id: ChangeId) -> Result<Option<Change>> {
        let problem = match self.changes.recent.iter().rfind(|change| change.random == id.random) {
            Some(change) if change.is_applied => return Ok(Some(*change)),
            Some(change) if id.attempt <= change.attempt => "the change was refused or rolled back",
            None if id.after < self.changes.forgotten => {
                "the change is too old to tell whether it was applied"
            }
            _ => return Ok(None),
        };
        Err(Error::with(Code::OutcomeUnknown, format_args!("mnode: {problem}")))
    }

    pub(super) fn check_identified(&self, Identified { id, command }: &Identified) -> Result<()> {
        match (self.applied_change(*id)?, command) {
            (None, Some(command)) => self.check(command),
            _ => Ok(()),
        }
    }

    pub(super) fn apply_identified(&mut self, identified: &Identified, time_ns: i64) -> Vec<Event> {
        let Identified { id, command } = identified;
        if let Ok(Some(first)) = self.applied_change(*id) {
            return vec![first.repeated()];
        }
        let events = command.as_ref().map_or_else(Vec::new, |command| self.apply_checked(command, time_ns));
        self.changes.remember(Change {
            random: id.random,
            attempt: id.attempt,
            version: self.applied,
            is_applied: command.is_some(),
            is_unchanged: events.iter().any(|event| matches!(event, Event::Unchanged)),
            intent: events.iter().rev().find_map(|event| match event {
                Event::Intent(id) => Some(*id),
                _ => None,
            }),
        });
        // Not every change raises the metadata version. If it fell behind the forgotten ones, no new id would be accepted.
        let middle = self.changes.recent.iter().rev().nth(CHANGES_MAX / 2);
        if middle.is_some_and(|change| change.version > self.metadata_version) {
            self.metadata_version = self.applied;
        }
        events
    }
}

impl Command {
    /// The command as part of the change `id`, if there is one.
    #[must_use]
    pub fn identified(self, id: Option<ChangeId>) -> Self {
        match id {
            Some(id) => Self::Identified(Box::new(Identified { id, command: Some(Box::new(self)) })),
            None => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::state::cluster_tests::database_spec;
    use crate::state::{ROOT, Snapshot};

    fn new_state() -> MnodeState {
        let mut state = MnodeState::default();
        apply(&mut state, &Command::Bootstrap { root_hash: "h".into() }).unwrap();
        state
    }

    fn apply(state: &mut MnodeState, command: &Command) -> Result<Vec<Event>, Code> {
        assert_eq!(&Command::decode(&command.encode()).unwrap(), command);
        let events = state.apply(state.applied().next(), command, 5);
        match events.first() {
            Some(Event::Refused(error)) => Err(error.code()),
            _ => Ok(events),
        }
    }

    fn new_id(state: &MnodeState) -> ChangeId {
        ChangeId { random: state.applied().0, after: state.metadata_version(), attempt: 0 }
    }

    fn attempt(id: ChangeId, attempt: u32, command: Command) -> Command {
        command.identified(Some(ChangeId { attempt, ..id }))
    }

    fn create_user() -> Command {
        let (by, name, hash) = (ROOT.into(), "ann".into(), "h".into());
        Command::CreateUser { by, name, hash, sysinfo: true, createdb: false }
    }

    fn drop_user(name: &str) -> Command {
        Command::DropUser { by: ROOT.into(), name: name.into(), if_exists: true }
    }

    #[test]
    fn a_resent_drop_spares_what_was_created_since_also_after_a_snapshot() {
        let mut state = new_state();
        let id = new_id(&state);
        apply(&mut state, &attempt(id, 0, drop_user("ann"))).unwrap();
        apply(&mut state, &create_user()).unwrap();
        let snapshot = Snapshot { checkpoint: raft::Checkpoint::default(), state };
        let mut state = Snapshot::decode(&snapshot.encode()).unwrap().state;
        let events = apply(&mut state, &attempt(id, 1, drop_user("ann"))).unwrap();
        assert_matches!(events[..], [Event::Repeated { is_unchanged: true, intent: None }], "{events:?}");
        assert!(state.user("ann").is_ok());
    }

    #[test]
    fn an_attempt_that_arrives_after_the_refusal_of_a_later_one_is_not_applied() {
        let mut state = new_state();
        let id = new_id(&state);
        let refusal = Identified { id: ChangeId { attempt: 1, ..id }, command: None };
        apply(&mut state, &Command::Identified(Box::new(refusal))).unwrap();
        assert_eq!(apply(&mut state, &attempt(id, 0, create_user())).unwrap_err(), Code::OutcomeUnknown);
        assert!(state.user("ann").is_err());
        // The refusal may not have reached the sender.
        apply(&mut state, &attempt(id, 2, create_user())).unwrap();
        assert!(state.user("ann").is_ok());
    }

    #[test]
    fn only_a_later_attempt_applies_a_change_that_was_rolled_back() {
        let mut state = new_state();
        let id = new_id(&state);
        let create =
            || Command::CreateDatabase { by: ROOT.into(), spec: database_spec("d", 1, 1), replicas: vec![] };
        apply(&mut state, &attempt(id, 0, create())).unwrap();
        apply(&mut state, &Command::UndoIntent { id: 1 }).unwrap();
        assert_eq!(state.applied_change(id).unwrap().unwrap().intent, Some(1), "it waits for the rollback");
        apply(&mut state, &Command::FinishIntent { id: 1 }).unwrap();
        assert_eq!(apply(&mut state, &attempt(id, 0, create())).unwrap_err(), Code::OutcomeUnknown);
        apply(&mut state, &attempt(id, 1, create())).unwrap();
        assert_eq!(state.applied_change(id).unwrap().unwrap().intent, Some(2));
    }

    #[test]
    fn a_forgotten_change_is_not_applied_again_and_new_ones_are_accepted() {
        let mut state = new_state();
        let id = new_id(&state);
        apply(&mut state, &attempt(id, 0, drop_user("ann"))).unwrap();
        apply(&mut state, &create_user()).unwrap();
        // These change nothing, so they would leave the metadata version behind.
        for _ in 0..CHANGES_MAX + 10 {
            let next = attempt(new_id(&state), 0, drop_user("bob"));
            apply(&mut state, &next).unwrap();
        }
        assert_eq!(state.changes.recent.len(), CHANGES_MAX);
        assert_eq!(apply(&mut state, &attempt(id, 1, drop_user("ann"))).unwrap_err(), Code::OutcomeUnknown);
        assert!(state.user("ann").is_ok());
    }
}
