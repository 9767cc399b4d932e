//! Which log a connection has read under each topic name and partition index.
//!
//! Requests name topics, and a name can pass to a topic of another database. The client's offset means nothing there.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use model::VgroupId;
use parking_lot::Mutex;

/// Beyond this many names, those without a topic are forgotten.
const NAMES_MAX: usize = 4_096;
const LAST_LOGS_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct History(BTreeMap<String, BTreeMap<i32, Log>>);

struct Log {
    vgroup: VgroupId,
    /// The highest offset that the client can have from this log.
    end: u64,
    /// The offset that was refused after the log was replaced.
    refused: Option<u64>,
}

impl History {
    /// Notes a fetch. Returns false if `offset` may come from another log, and does so until the client asks for a
    /// different one: KafkaJS acts on only one error of a response.
    pub fn admit(&mut self, name: &str, index: i32, vgroup: VgroupId, offset: u64) -> bool {
        let new = Log { vgroup, end: offset, refused: None };
        match self.log(name, index) {
            Some(log) if log.vgroup == vgroup => {}
            Some(log) if (1..=log.end).contains(&offset) && log.refused.is_none_or(|it| it == offset) => {
                log.refused = Some(offset);
                return false;
            }
            Some(log) => *log = new,
            None => {
                self.0.entry(name.to_owned()).or_default().insert(index, new);
            }
        }
        true
    }

    /// Notes the end of the partition in a response.
    pub fn extend(&mut self, name: &str, index: i32, end: u64) {
        if let Some(log) = self.log(name, index) {
            log.end = log.end.max(end);
        }
    }

    /// The client looks up an offset. After a refusal, that is its reset, which may find the same number.
    pub fn reset(&mut self, name: &str, index: i32) {
        if let Some(log) = self.log(name, index).filter(|log| log.refused.is_some()) {
            log.end = 0;
        }
    }

    pub fn prune(&mut self, exists: impl Fn(&str) -> bool) {
        if self.0.len() > NAMES_MAX {
            self.0.retain(|name, _| exists(name));
        }
    }

    fn log(&mut self, name: &str, index: i32) -> Option<&mut Log> {
        self.0.get_mut(name)?.get_mut(&index)
    }
}

/// The log that each client has last read on this node, over all its connections.
///
/// It cannot prove that an offset is old: several clients may have the same id, or one may have chosen the offset in the
/// new log. A refusal would make such a client reset its offset, so this only leads to a warning.
#[derive(Default)]
pub(crate) struct LastLogs(Mutex<BTreeMap<u64, VgroupId>>);

/// A user, a client id, a topic's name and a partition's index.
pub(super) type Reading<'a> = (&'a str, &'a str, &'a str, i32);

impl LastLogs {
    /// Notes the first fetch of a connection from `vgroup`. Returns whether `offset` may come from another log.
    pub(super) fn may_be_stale(&self, reading: Reading<'_>, vgroup: VgroupId, offset: i64) -> bool {
        let key = BuildHasherDefault::<DefaultHasher>::default().hash_one(reading);
        let mut logs = self.0.lock();
        let last = logs.insert(key, vgroup);
        if logs.len() > LAST_LOGS_MAX {
            logs.pop_first();
        }
        offset > 0 && last.is_some_and(|last| last != vgroup)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_enters_a_replaced_log_after_its_start_is_reported_once() {
        let (logs, old, new) = (LastLogs::default(), VgroupId(2), VgroupId(3));
        let fetch = |id: &str, vgroup, offset| logs.may_be_stale(("root", id, "t", 0), vgroup, offset);
        assert!(!fetch("a", old, 7) && !fetch("a", old, 9) && !fetch("b", old, 7));
        assert!(!fetch("b", new, 0) && !fetch("b", new, 9) && !fetch("c", new, 9));
        assert!(fetch("a", new, 9) && !fetch("a", new, 9));
    }

    #[test]
    fn an_offset_of_a_replaced_log_is_refused_until_the_client_resets() {
        let (old, new) = (VgroupId(2), VgroupId(3));
        let mut history = History::default();
        for index in 0..4 {
            assert!(history.admit("t", index, old, 7));
            history.extend("t", index, 40);
        }
        history.reset("t", 0);
        assert!(!history.admit("t", 0, new, 40) && !history.admit("t", 0, new, 40));
        history.reset("t", 0);
        assert!(history.admit("t", 0, new, 40));
        assert!(!history.admit("t", 1, new, 40) && history.admit("t", 1, new, 5));
        assert!(history.admit("t", 2, new, 0) && history.admit("t", 2, new, 40));
        assert!(history.admit("t", 3, new, 41));
    }
}
