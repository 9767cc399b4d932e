//! The names of the child tables that topics have in `_mqtt`.

use std::fmt::Write as _;

use ring::digest::{SHA256, digest};
use system_logs::mqtt::MessageTable;

/// A publisher keeps no longer topic in its [`LastTable`].
const LAST_TOPIC_BYTES_MAX: usize = 256;

/// The child table of a topic. The hash is cryptographic, so that no client can write into another topic's table.
pub(super) fn table_name(stable: &str, topic: &str) -> String {
    let hash = digest(&SHA256, topic.as_bytes());
    let hash = hash.as_ref().first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes));
    let mut name = String::with_capacity(stable.len() + 33);
    // Writing to a string cannot fail.
    let _ = write!(name, "{stable}_{hash:032x}");
    name
}

/// The child table of `messages` for a publisher's last topic, which saves the hash while the topic stays the same.
#[derive(Debug, Default)]
pub(super) struct LastTable {
    topic: String,
    name: String,
}

impl LastTable {
    pub(super) fn name_of(&mut self, topic: &str) -> String {
        let stable = MessageTable::Messages.name();
        if topic.len() > LAST_TOPIC_BYTES_MAX {
            return table_name(stable, topic);
        }
        if self.name.is_empty() || self.topic != topic {
            topic.clone_into(&mut self.topic);
            self.name = table_name(stable, topic);
        }
        self.name.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_table_follows_the_topic() {
        let (mut last, long) = (LastTable::default(), "x".repeat(LAST_TOPIC_BYTES_MAX + 1));
        for topic in ["", "a", "a", "b", long.as_str(), "b", "a"] {
            assert_eq!(last.name_of(topic), table_name(MessageTable::Messages.name(), topic));
            assert!(last.topic.len() <= LAST_TOPIC_BYTES_MAX);
        }
    }
}
