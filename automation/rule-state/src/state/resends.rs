//! Recognizes a call that an executor sends again, because its answer was lost or came too late.
//!
//! A sender's calls about one subject are applied in order, so the newest applied one stands for all before it. It is also
//! forgotten for all of them at once. Otherwise a resent raise could be applied while the clear behind it is skipped.

use std::hash::Hash;

use model::Result;
use model::rules::CallId;

use super::Recent;

const SUBJECTS_MIN: usize = 65_536;
const ANSWER_BYTES_MIN: usize = 4 << 20;
/// The memory of an answer, apart from its bytes.
const ANSWER_OVERHEAD_BYTES: usize = 128;

/// The calls that this leader has applied lately, and those that it has found receipts for.
pub(super) struct Resends<S> {
    /// By sender and subject.
    newest: Recent<(u64, S), u64, SUBJECTS_MIN>,
    answers: Recent<CallId, Result<Vec<u8>>, ANSWER_BYTES_MIN>,
}

impl<S: Eq + Hash> Resends<S> {
    pub fn new() -> Self {
        Self { newest: Recent::default(), answers: Recent::default() }
    }

    pub fn is_applied(&self, id: CallId, subject: S) -> bool {
        self.newest.get(&(id.sender, subject)).is_some_and(|newest| id.sequence <= *newest)
    }

    /// The first answer to an applied call, unless that is forgotten.
    pub fn answer(&self, id: CallId) -> Option<Result<Vec<u8>>> {
        self.answers.get(&id).cloned()
    }

    pub fn mark_applied(&mut self, id: CallId, subject: S) {
        let key = (id.sender, subject);
        let newest = self.newest.get(&key).map_or(id.sequence, |newest| id.sequence.max(*newest));
        self.newest.insert(key, newest, 1);
    }

    /// A refusal counts as applied, unless the sender will try again.
    pub fn record(&mut self, id: CallId, subject: S, answer: &Result<Vec<u8>>) {
        let bytes = match answer {
            Ok(answer) => answer.len(),
            Err(error) if error.may_retry() => return,
            Err(error) => error.message().len(),
        };
        self.mark_applied(id, subject);
        if self.answers.get(&id).is_none() {
            self.answers.insert(id, answer.clone(), bytes + ANSWER_OVERHEAD_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{Code, Error};

    use super::*;

    #[test]
    fn a_call_stands_for_the_earlier_ones_of_its_sender_and_subject() {
        let (mut resends, id) = (Resends::new(), |sender, sequence| CallId { sender, sequence });
        resends.record(id(1, 5), 'a', &Ok(vec![5]));
        resends.record(id(1, 3), 'a', &Ok(vec![3]));
        resends.record(id(1, 6), 'a', &Err(Error::of(Code::NotLeader)));
        let calls = [(1, 4, 'a'), (1, 5, 'a'), (1, 6, 'a'), (1, 4, 'b'), (2, 4, 'a')];
        let applied =
            calls.map(|(sender, sequence, subject)| resends.is_applied(id(sender, sequence), subject));
        assert_eq!(applied, [true, true, false, false, false]);
        assert_eq!(resends.answer(id(1, 5)).unwrap().unwrap(), [5]);
        assert!(resends.answer(id(1, 4)).is_none());
    }
}
