//! The held messages of one node, indexed by due time and by originator.

use std::collections::{BTreeMap, BTreeSet};

use model::invariant::Invariant as _;
use model::rules::Uuid;
use model::{Code, Error, Result};

const NODE_BYTES_MAX: usize = 64 << 20;
/// All messages of an originator are returned together, so they must fit into a reply.
const ORIGINATOR_BYTES_MAX: usize = 1 << 20;
/// [`NodeMessages::due`] takes no further message or originator beyond either of these.
const DUE_MAX: usize = 1_024;
const DUE_BYTES: usize = 1 << 20;
/// The memory of an entry and its indexes, apart from the message.
const OVERHEAD_BYTES: usize = 256;

/// A held message, or the state of a node.
#[derive(Clone)]
pub(super) struct Entry {
    /// The key of its row.
    pub key: i64,
    pub due_ms: i64,
    pub queue: String,
    pub originator: Uuid,
    /// The id of the message. `None` for a state, or if the message is damaged.
    pub message: Option<Uuid>,
    pub encoded: Vec<u8>,
}

impl Entry {
    pub const fn bytes(&self) -> usize {
        self.encoded.len() + OVERHEAD_BYTES
    }
}

#[derive(Default)]
pub(super) struct NodeMessages {
    pub state: Option<Entry>,
    by_id: BTreeMap<i64, Entry>,
    by_due: BTreeSet<(i64, i64)>,
    /// The ids and their size.
    by_originator: BTreeMap<Uuid, (BTreeSet<i64>, usize)>,
    bytes: usize,
}

impl NodeMessages {
    pub fn get(&self, id: i64) -> Option<&Entry> {
        self.by_id.get(&id)
    }

    pub fn ids(&self) -> Vec<i64> {
        self.by_id.keys().copied().collect()
    }

    pub fn check_room(&self, entry: &Entry, pending_max: u32, is_per_originator: bool) -> Result<()> {
        let own = self.by_originator.get(&entry.originator).filter(|_| is_per_originator);
        let (count, bytes) = own.map_or((0, 0), |(ids, bytes)| (ids.len(), *bytes));
        let (count, whose) =
            if is_per_originator { (count, "the originator") } else { (self.by_id.len(), "the node") };
        if count >= pending_max as usize {
            return Err(Error::with(Code::RuleLimit, format_args!("{whose} has {count} pending messages"))
                .hint("raise maxPendingMsgs, or shorten the node's period"));
        }
        let (whose, bytes_max) = if bytes + entry.bytes() > ORIGINATOR_BYTES_MAX {
            ("the originator", ORIGINATOR_BYTES_MAX)
        } else if self.bytes + entry.bytes() > NODE_BYTES_MAX {
            ("the node", NODE_BYTES_MAX)
        } else {
            return Ok(());
        };
        Err(Error::with(
            Code::RuleLimit,
            format_args!("the pending messages of {whose} exceed {bytes_max} bytes"),
        )
        .hint("shorten the node's period, or the messages"))
    }

    pub fn insert(&mut self, id: i64, entry: Entry) {
        // Rows that a user has inserted can share an id, and the indexes must not keep the replaced one.
        self.remove(id);
        let (ids, bytes) = self.by_originator.entry(entry.originator).or_default();
        ids.insert(id);
        *bytes += entry.bytes();
        self.bytes += entry.bytes();
        self.by_due.insert((entry.due_ms, id));
        self.by_id.insert(id, entry);
    }

    pub fn remove(&mut self, id: i64) -> Option<Entry> {
        let entry = self.by_id.remove(&id)?;
        self.by_due.remove(&(entry.due_ms, id));
        self.bytes -= entry.bytes();
        let own = self.by_originator.get_mut(&entry.originator);
        debug_assert!(own.is_some(), "a held message is indexed by its originator");
        if let Some((ids, bytes)) = own {
            ids.remove(&id);
            *bytes -= entry.bytes();
            if ids.is_empty() {
                self.by_originator.remove(&entry.originator);
            }
        }
        Some(entry)
    }

    /// The first messages that are due, or all messages of their originators.
    pub fn due(&self, now_ms: i64, is_per_originator: bool) -> Result<Vec<(i64, &Entry)>> {
        let indexed = |id: i64| self.by_id.get(&id).invariant("an indexed message is held");
        let (mut due, mut bytes, mut taken) = (Vec::new(), 0, BTreeSet::new());
        for &(_, id) in self.by_due.range(..=(now_ms, i64::MAX)) {
            if due.len() >= DUE_MAX || bytes >= DUE_BYTES {
                break;
            }
            let entry = indexed(id)?;
            if !is_per_originator {
                due.push((id, entry));
                bytes += entry.bytes();
            } else if taken.insert(entry.originator) {
                let own = self.by_originator.get(&entry.originator);
                let (ids, own_bytes) = own.invariant("a held message is indexed by its originator")?;
                for &id in ids {
                    due.push((id, indexed(id)?));
                }
                bytes += own_bytes;
            }
        }
        Ok(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(originator: u8, due_ms: i64, bytes: usize) -> Entry {
        Entry {
            key: 0,
            due_ms,
            queue: String::new(),
            originator: Uuid([originator; 16]),
            message: None,
            encoded: vec![0; bytes],
        }
    }

    fn due(node: &NodeMessages, now_ms: i64, is_per_originator: bool) -> Vec<i64> {
        node.due(now_ms, is_per_originator).unwrap().into_iter().map(|(id, _)| id).collect()
    }

    #[test]
    fn due_messages_come_alone_or_with_all_of_their_originator() {
        let mut node = NodeMessages::default();
        for (id, originator, due_ms) in [(1, 1, 20), (2, 2, 10), (3, 1, 90), (4, 3, 21)] {
            node.insert(id, entry(originator, due_ms, 1));
        }
        assert_eq!(due(&node, 20, false), [2, 1]);
        assert_eq!(due(&node, 20, true), [2, 1, 3]);
        assert!(node.remove(1).is_some() && node.remove(1).is_none());
        assert_eq!(due(&node, 20, true), [2]);
    }

    #[test]
    fn a_message_replaces_one_with_the_same_id() {
        let mut node = NodeMessages::default();
        node.insert(1, entry(1, 10, 1));
        node.insert(1, entry(2, 20, 1));
        assert_eq!(due(&node, 20, false), [1]);
        assert!(node.remove(1).is_some() && due(&node, 20, true).is_empty());
    }

    #[test]
    fn limits_count_for_the_node_or_the_originator() {
        let mut node = NodeMessages::default();
        node.insert(1, entry(1, 0, ORIGINATOR_BYTES_MAX - 1_000));
        let has_room =
            |entry, max, is_per_originator| node.check_room(&entry, max, is_per_originator).is_ok();
        assert!(!has_room(entry(2, 0, 1), 1, false) && has_room(entry(2, 0, 1), 1, true));
        assert!(!has_room(entry(1, 0, 1), 1, true) && has_room(entry(1, 0, 1), 2, true));
        assert!(!has_room(entry(1, 0, 1_000), 2, true) && has_room(entry(1, 0, 1_000), 2, false));
    }
}
