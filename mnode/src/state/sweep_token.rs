//! The token by which a sweep of the cold store notices that a copy of this server has swept too.

use model::{Code, Error, Result};

use super::{Event, MnodeState};

/// What the cold store must hold if only this server has swept it. Both numbers are 0 before the first sweep.
///
/// A sweep replaces the token first in the mnode and then in the store. It can stop in between, so the store may hold either
/// number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepToken {
    /// The random number of the latest sweep.
    pub current: u64,
    /// The number that the latest sweep found in the store.
    pub previous: u64,
}

impl MnodeState {
    /// The token of the latest sweep.
    #[must_use]
    pub const fn sweep_token(&self) -> SweepToken {
        self.sweep_token
    }

    pub(super) fn check_sweep_token(&self, expected: SweepToken) -> Result<()> {
        if self.sweep_token == expected {
            return Ok(());
        }
        Err(Error::with(Code::Conflict, "another sweep of the cold store has run in the meantime"))
    }

    pub(super) fn apply_sweep_token(&mut self, next: SweepToken) -> Vec<Event> {
        self.sweep_token = next;
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use model::Version;

    use super::*;
    use crate::state::{Command, Metadata};

    #[test]
    fn only_the_sweep_that_knows_the_token_replaces_it() {
        let mut state = MnodeState::default();
        for (version, expected, next, stored) in [(1, 0, 7, 7), (2, 0, 8, 7), (3, 7, 9, 9)] {
            let token = |current| SweepToken { current, previous: 0 };
            let command = Command::ReplaceSweepToken { expected: token(expected), next: token(next) };
            let events = state.apply(Version(version), &command, 0);
            assert_eq!(matches!(events.as_slice(), [Event::Refused(_)]), next != stored);
            assert_eq!(state.sweep_token(), token(stored));
        }
    }

    #[test]
    fn a_restored_server_has_a_new_store_id_and_no_token() {
        let mut state = MnodeState::default();
        assert_eq!(Metadata::of(&state).store_id(), None);
        state.apply(Version(1), &Command::Bootstrap { root_hash: "h".into() }, 5);
        state.apply_sweep_token(SweepToken { current: 2, previous: 1 });
        assert_eq!(Metadata::of(&state).store_id(), Some(5));
        state.restore(&BTreeMap::new(), 6);
        assert_eq!((Metadata::of(&state).store_id(), state.sweep_token()), (Some(6), SweepToken::default()));
    }
}
