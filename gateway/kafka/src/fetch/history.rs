//! Which log a connection has read under each topic name and partition index.
//!
//! Requests name topics, and a name can pass to a topic of another database. The client's offset means nothing there.

use std::collections::BTreeMap;

use model::VgroupId;

/// Beyond this many names, those without a topic are forgotten.
const NAMES_MAX: usize = 4_096;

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

#[cfg(test)]
mod tests {
    use super::*;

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
