//! The filters of a source, and which messages it stores.

use model::Result;
use model::fields::Fields;
use model::mqtt::{Filter, is_system_topic};

use crate::sink::mqtt_client::is_forbidden;
use crate::source::config::list;

const KEY: &str = "filters";
const FILTERS_MAX: usize = 100;
const SHARE_PREFIX: &str = "$share/";

#[derive(Clone, Debug)]
pub(super) struct Subscription {
    pub(super) filters: Vec<TopicFilter>,
    /// Filters that were removed, and that the broker's session may still have.
    pub(super) retired: Vec<TopicFilter>,
    /// 0 or 1.
    pub(super) qos: u8,
    pub(super) stores_retained: bool,
}

#[derive(Clone, Debug)]
pub(super) struct TopicFilter {
    /// As the broker gets it.
    pub(super) text: String,
    /// Without `$share/GROUP/`.
    topics: Filter,
}

impl Subscription {
    pub(super) fn parse(fields: &mut Fields, retired: &[String], is_spread: bool) -> Result<Self> {
        let texts = list(fields, KEY, FILTERS_MAX)?;
        let filters = texts.iter().map(|text| {
            TopicFilter::parse(text).ok_or_else(|| {
                let start = text.get(..text.floor_char_boundary(100)).unwrap_or_default();
                fields.invalid(KEY, format_args!("has {start:?}, which is not a topic filter")).hint(
                    "+ and # must be whole levels, and # the last; a shared filter is $share/GROUP/FILTER",
                )
            })
        });
        let filters = filters.collect::<Result<Vec<_>>>()?;
        if is_spread && !filters.iter().all(TopicFilter::is_shared) {
            return Err(fields
                .invalid(KEY, "must all start with $share/GROUP/ if spread is true")
                .hint("without a shared subscription, each executor would store every message"));
        }
        let covers_another =
            |a: &TopicFilter| filters.iter().any(|b| a.text != b.text && a.topics.covers(&b.topics));
        if filters.iter().any(covers_another) {
            fields.warn(KEY, "overlap, so the broker may deliver a message twice");
        }
        let retired = retired.iter().filter(|text| !texts.contains(text));
        Ok(Self {
            filters,
            retired: retired.filter_map(|text| TopicFilter::parse(text)).collect(),
            qos: u8::from(fields.integer("qos", 0..=1)?.unwrap_or(1) == 1),
            stores_retained: fields.boolean("storeRetained")?.unwrap_or(false),
        })
    }

    /// Without the shared filters, because a member of their groups would take messages from the others.
    pub(super) fn for_check(&self) -> Self {
        let filters = self.filters.iter().filter(|filter| !filter.is_shared() && !filter.is_extension());
        Self { filters: filters.cloned().collect(), retired: Vec::new(), qos: 0, stores_retained: false }
    }

    /// Whether a message is stored. The session may have queued messages for a filter before its removal.
    pub(super) fn takes(&self, topic: &str, is_retained: bool) -> bool {
        let is_retired = self.retired.iter().any(|filter| filter.topics.matches(topic))
            && !self.filters.iter().any(|filter| filter.is_extension() || filter.topics.matches(topic));
        !is_retired && (self.stores_retained || !is_retained)
    }
}

impl TopicFilter {
    fn parse(text: &str) -> Option<Self> {
        let topics = match text.strip_prefix(SHARE_PREFIX) {
            Some(rest) => {
                rest.split_once('/').filter(|(group, _)| !group.is_empty() && !group.contains(['+', '#']))?.1
            }
            None => text,
        };
        let is_sendable = text.len() <= usize::from(u16::MAX) && !text.contains(is_forbidden);
        Some(Self { text: text.to_owned(), topics: topics.parse().ok().filter(|_| is_sendable)? })
    }

    fn is_shared(&self) -> bool {
        self.text.starts_with(SHARE_PREFIX)
    }

    /// Whether it has a prefix that only the broker understands, such as `$queue/`. It may then match any topic.
    fn is_extension(&self) -> bool {
        self.text.starts_with('$') && !self.is_shared() && !is_system_topic(&self.text)
    }
}
