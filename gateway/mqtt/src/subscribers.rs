//! The ordinary subscriptions of this node's connections, and the fan-out to them.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::Arc;
use std::task::Waker;

use model::mqtt::{Filter, Message, UNLISTED_SESSIONS};
use services::FilterTrie;
use tokio::time::Instant;

use super::mailbox::{Delivery, Mailbox};
use super::packet::{Options, SubscriptionIds};

/// The most messages that one subscriber gets before the next has its turn. They stay in the CPU's cache meanwhile.
const RUN_MESSAGES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Subscribers {
    trie: FilterTrie<Subscriber>,
    /// The connections with subscriptions above QoS 0, by the address of their mailbox, and how many each has.
    reliable: HashMap<usize, (Arc<Mailbox>, usize)>,
}

struct Subscriber {
    mailbox: Arc<Mailbox>,
    options: Options,
    /// Whether the subscription has or once had QoS 0. A session's queue may then lack a message that it is owed.
    had_qos_0: bool,
}

impl Subscribers {
    /// Changes a subscription from `old` to `new` in one step. `None` is no subscription.
    pub fn change(
        &mut self,
        mailbox: &Arc<Mailbox>,
        filter: &Filter,
        old: Option<Options>,
        new: Option<Options>,
    ) {
        let had_qos_0 = Cell::new(false);
        if old.is_some() {
            self.trie.remove(filter, |subscriber| {
                let is_it = Arc::ptr_eq(&subscriber.mailbox, mailbox);
                had_qos_0.set(had_qos_0.get() || (is_it && subscriber.had_qos_0));
                is_it
            });
        }
        if let Some(options) = new {
            let had_qos_0 = had_qos_0.get() || options.qos == 0;
            self.trie.insert(filter, Subscriber { mailbox: Arc::clone(mailbox), options, had_qos_0 });
        }
        let reliable = |options: Option<Options>| usize::from(options.is_some_and(|options| options.qos > 0));
        let address = Arc::as_ptr(mailbox).addr();
        let count = self.reliable.remove(&address).map_or(0, |(_, count)| count);
        if let count @ 1.. = (count + reliable(new)).saturating_sub(reliable(old)) {
            self.reliable.insert(address, (Arc::clone(mailbox), count));
        }
    }

    /// The connections that must not miss a live message. A persistent session has such messages in its queue.
    pub fn reliable(&self) -> impl Iterator<Item = &Arc<Mailbox>> {
        self.reliable.values().map(|(mailbox, _)| mailbox).filter(|mailbox| mailbox.session().is_none())
    }

    /// Queues each message once for every connection with a matching subscription. Returns those to wake.
    pub fn publish<'a>(
        &self,
        messages: impl Iterator<Item = &'a Arc<Message>>,
        from: Option<&Arc<Mailbox>>,
    ) -> Vec<Waker> {
        if self.trie.is_empty() {
            return Vec::new();
        }
        let (now, mut messages) = (Instant::now(), messages.peekable());
        let (mut run, mut matches, mut wakers) = (Vec::new(), Vec::<&Subscriber>::new(), Vec::new());
        while let Some(first) = messages.next() {
            // Consecutive messages of one topic share a match, and one lock of each mailbox.
            run.clear();
            run.push(first);
            let same_topic = std::iter::from_fn(|| messages.next_if(|next| next.topic == first.topic));
            run.extend(same_topic.take(RUN_MESSAGES_MAX - 1));
            matches.clear();
            self.trie.for_each_match(&first.topic, |subscriber| {
                let is_publisher = || from.is_some_and(|from| Arc::ptr_eq(from, &subscriber.mailbox));
                if !(subscriber.options.no_local && is_publisher()) {
                    matches.push(subscriber);
                }
            });
            matches.sort_unstable_by_key(|subscriber| Arc::as_ptr(&subscriber.mailbox));
            for overlapping in matches.chunk_by(|a, b| Arc::ptr_eq(&a.mailbox, &b.mailbox)) {
                wakers.extend(push(overlapping, &run, now));
            }
        }
        wakers
    }
}

/// Queues one copy of each message for the overlapping subscriptions of one connection.
fn push(overlapping: &[&Subscriber], messages: &[&Arc<Message>], now: Instant) -> Option<Waker> {
    let mailbox = &overlapping.first()?.mailbox;
    let options = || overlapping.iter().map(|subscriber| subscriber.options);
    let qos = options().map(|options| options.qos).max()?;
    let keeps_retain = options().any(|options| options.retain_as_published);
    let ids: SubscriptionIds = options().filter_map(|options| options.id).map(u32::from).collect();
    // The publisher's node has decided what the session's queue gets. Deciding again from the subscriptions would lose
    // or repeat a message if they have changed since.
    let session = mailbox.session();
    let is_queued = |message: &Message| {
        session.is_some_and(|id| message.queued_for.get().is_some_and(|ids| ids.binary_search(&id).is_ok()))
    };
    let had_qos_0 = overlapping.iter().any(|subscriber| subscriber.had_qos_0);
    let deliveries = messages.iter().filter(|message| !is_queued(message)).filter_map(|&message| {
        let mut qos = qos.min(message.qos);
        if qos > 0 && mailbox.relies_on_queue() {
            // It could not be resent. Most such messages precede the subscription, whose SUBSCRIBE queues the retained ones.
            let is_will = message.queued_for.get().is_some_and(|ids| ids.last() == Some(&UNLISTED_SESSIONS));
            if !(had_qos_0 || is_will) {
                return None;
            }
            qos = 0;
        }
        Some(Delivery {
            message: Arc::clone(message),
            qos,
            retain: keeps_retain && message.retain,
            ids: ids.clone(),
        })
    });
    mailbox.push_all(deliveries, now)
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;
    use crate::MqttSettings;

    fn mailbox() -> Arc<Mailbox> {
        Arc::new(Mailbox::new(&MqttSettings::default()))
    }

    fn options(qos: u8, id: u32) -> Options {
        Options { qos, id: NonZeroU32::new(id), ..Options::default() }
    }

    fn message(topic: &str, qos: u8) -> Arc<Message> {
        Arc::new(Message { topic: topic.into(), qos, retain: true, ..Message::default() })
    }

    fn drain(mailbox: &Mailbox) -> Vec<Delivery> {
        std::iter::from_fn(|| mailbox.pop(|_| true)).collect()
    }

    #[test]
    fn overlapping_subscriptions_give_one_copy_with_the_highest_qos_and_all_ids() {
        let (mut subscribers, own, other) = (Subscribers::default(), mailbox(), mailbox());
        for (filter, options) in [
            ("a/#", Options { retain_as_published: true, ..options(0, 7) }),
            ("a/b", options(1, 0)),
            ("+/b", Options { no_local: true, ..options(2, 3) }),
            ("c/b", options(0, 3)),
        ] {
            subscribers.change(&own, &filter.parse().unwrap(), None, Some(options));
            subscribers.change(&other, &filter.parse().unwrap(), None, Some(options));
        }
        let messages = [("a/b", 2), ("a/b", 1), ("x", 2), ("a/c", 2), ("c/b", 2)];
        subscribers.publish(messages.map(|(topic, qos)| message(topic, qos)).iter(), Some(&own));
        let seen = |mailbox: &Mailbox| {
            Vec::from_iter(drain(mailbox).iter().map(|d| (d.qos, d.retain, d.ids.as_slice().to_vec())))
        };
        let both = vec![3, 7];
        assert_eq!(
            seen(&other),
            [(2, true, both.clone()), (1, true, both), (0, true, vec![7]), (2, false, vec![3])]
        );
        assert_eq!(
            seen(&own),
            [(1, true, vec![7]), (1, true, vec![7]), (0, true, vec![7]), (0, false, vec![3])]
        );
    }

    #[test]
    fn a_session_gets_live_exactly_what_is_not_in_its_queue() {
        // Either QoS may be the result of a change since the message was queued.
        for qos in [0, 1] {
            let (mut subscribers, mailboxes) = (Subscribers::default(), [mailbox(), mailbox(), mailbox()]);
            mailboxes[0].set_session(5);
            mailboxes[1].set_session(6);
            for mailbox in &mailboxes {
                subscribers.change(mailbox, &"a".parse().unwrap(), None, Some(options(qos, 0)));
            }
            let messages = [message("a", 1), message("a", 1)];
            messages[0].queued_for.set(Arc::from([2, 5, 9])).unwrap();
            subscribers.publish(messages.iter(), None);
            assert_eq!(mailboxes.map(|mailbox| drain(&mailbox).len()), [1, 2, 2]);
        }
    }

    #[test]
    fn a_session_that_relies_on_its_queue_gets_no_packet_id_outside_it() {
        let (mut subscribers, mailbox) = (Subscribers::default(), mailbox());
        mailbox.set_session(5);
        mailbox.rely_on_queue();
        subscribers.change(&mailbox, &"new".parse().unwrap(), None, Some(options(1, 0)));
        let mut old = None;
        for qos in 0..3 {
            let new = Some(options(qos, 0));
            subscribers.change(&mailbox, &"raised".parse().unwrap(), old, new);
            old = new;
        }
        let messages = [message("new", 1), message("new", 0), message("raised", 1), message("new", 2)];
        messages[3].queued_for.set(Arc::from([7, UNLISTED_SESSIONS])).unwrap();
        subscribers.publish(messages.iter(), None);
        let delivered = drain(&mailbox);
        let seen = Vec::from_iter(delivered.iter().map(|d| (d.message.topic.as_str(), d.message.qos, d.qos)));
        assert_eq!(seen, [("new", 0, 0), ("raised", 1, 0), ("new", 2, 0)]);
    }

    #[test]
    fn a_batch_keeps_its_order_and_wakes_a_connection_once() {
        let (mut subscribers, mailbox) = (Subscribers::default(), mailbox());
        subscribers.change(&mailbox, &"+".parse().unwrap(), None, Some(options(1, 0)));
        mailbox.watch(Waker::noop());
        let messages = Vec::from_iter((0..900).map(|n| message(if n % 400 == 0 { "a" } else { "b" }, 1)));
        assert_eq!(subscribers.publish(messages.iter(), None).len(), 1);
        let delivered = drain(&mailbox);
        assert!(delivered.iter().map(|d| Arc::as_ptr(&d.message)).eq(messages.iter().map(Arc::as_ptr)));
    }
}
