//! Matches a channel's publisher confirms and returns to its messages.
//!
//! The broker numbers the messages of a channel from 1, and confirms them by that tag in any order. It returns an
//! unroutable message first and then confirms it too. A return has no tag, so the tag is part of the message's id.

use std::collections::BTreeMap;

pub(super) struct Confirms {
    /// Makes the ids of this channel differ from all others.
    id_prefix: String,
    last_tag: u64,
    unconfirmed: BTreeMap<u64, Published>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Published {
    /// The index of its item.
    pub index: usize,
    /// Why the broker has returned it.
    pub returned: Option<String>,
}

impl Confirms {
    pub(super) fn new(seed: u64) -> Self {
        Self { id_prefix: format!("{seed:016x}-"), last_tag: 0, unconfirmed: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unconfirmed.is_empty()
    }

    /// The id for the next message that is published.
    pub(super) fn next_id(&self) -> String {
        format!("{}{}", self.id_prefix, self.last_tag + 1)
    }

    pub(super) fn published(&mut self, index: usize) {
        self.last_tag += 1;
        self.unconfirmed.insert(self.last_tag, Published { index, returned: None });
    }

    /// `None` if no unconfirmed message has this id.
    pub(super) fn returned(&mut self, id: &str, cause: String) -> Option<()> {
        let tag: u64 = id.strip_prefix(&self.id_prefix)?.parse().ok()?;
        self.unconfirmed.get_mut(&tag)?.returned = Some(cause);
        Some(())
    }

    /// Removes the messages that an ack or a nack is about. `None` if no such message has been published.
    pub(super) fn confirmed(&mut self, tag: u64, is_multiple: bool) -> Option<Vec<Published>> {
        if tag > self.last_tag {
            return None;
        }
        if !is_multiple {
            return Some(Vec::from_iter(self.unconfirmed.remove(&tag)));
        }
        // The tag 0 stands for all that the broker has received, which need not be all that were published.
        let later = self.unconfirmed.split_off(&(tag + 1));
        Some(std::mem::replace(&mut self.unconfirmed, later).into_values().collect())
    }
}
