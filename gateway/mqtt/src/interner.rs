//! Lets the connections that load the same large message from a table hold one copy of it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use model::mqtt::Message;
use parking_lot::Mutex;

#[derive(Default)]
pub(super) struct Interner(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// By the time of arrival and the length of the payload.
    messages: BTreeMap<(i64, usize), Weak<Message>>,
    /// The number of entries at which those of dropped messages are removed.
    prune_at: usize,
}

impl Interner {
    /// Replaces `message` with an equal one, if somebody holds that. Otherwise it makes `message` a copy that no cache shares,
    /// so that its charge ends with its last subscriber.
    pub fn intern(&self, message: &mut Arc<Message>) {
        let (key, mut known) = ((message.received_ns, message.payload.len()), self.0.lock());
        if let Some(held) = known.messages.get(&key).and_then(Weak::upgrade) {
            drop(known);
            if held == *message {
                *message = held;
            }
            return;
        }
        if known.messages.len() >= known.prune_at {
            known.messages.retain(|_, message| message.strong_count() > 0);
            known.prune_at = 2 * known.messages.len();
        }
        let _ = Arc::make_mut(message);
        known.messages.insert(key, Arc::downgrade(message));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_message_is_copied_once() {
        let (interner, cached) = (Interner::default(), Arc::new(Message::default()));
        let mut loaded = [Arc::clone(&cached), Arc::clone(&cached)];
        loaded.iter_mut().for_each(|message| interner.intern(message));
        assert!(Arc::ptr_eq(&loaded[0], &loaded[1]) && !Arc::ptr_eq(&loaded[0], &cached));
    }

    #[test]
    fn only_equal_messages_become_one_and_dropped_ones_are_forgotten() {
        let interner = Interner::default();
        let load = |received_ns, byte| {
            let mut message = Arc::new(Message { received_ns, payload: vec![byte], ..Message::default() });
            interner.intern(&mut message);
            message
        };
        let (first, same, other) = (load(0, 1), load(0, 1), load(0, 2));
        assert!(Arc::ptr_eq(&first, &same));
        assert_eq!(other.payload, [2]);
        (1..1_000).for_each(|received_ns| drop(load(received_ns, 1)));
        assert!(interner.0.lock().messages.len() <= 2 && Arc::ptr_eq(&first, &load(0, 1)));
    }
}
