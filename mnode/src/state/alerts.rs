//! The rules for the topics of alerts. An alert is stored as a query topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::alert::{ALERTS_MAX, EVENTS_TOPIC, name_of_topic};
use model::integration::Integration;
use model::{Code, EXECUTOR_DATABASE, Error, Result, TopicId, Version, VgroupId};
use serde::{Deserialize, Serialize};

use super::{Catalog, Event, MnodeState, ROOT};
use crate::vnode_control::TopicInfo;

/// A copy of the offsets in an alert's checkpoint, for WAL retention. The alert itself never reads it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertOffsets {
    /// The next version to read.
    pub by_vgroup: BTreeMap<VgroupId, Version>,
}

impl Catalog {
    /// Whether the integration reads only the server's topic of alert events. That takes no SUBSCRIBE, because the executor
    /// passes on only the events that are addressed to it.
    pub(crate) fn is_alert_sink(&self, integration: &Integration) -> bool {
        integration.topics == [EVENTS_TOPIC]
            && self
                .topic(EVENTS_TOPIC)
                .is_ok_and(|topic| topic.database_name == EXECUTOR_DATABASE && topic.creator == ROOT)
    }
}

impl MnodeState {
    /// Whether storing these offsets would change nothing.
    pub(crate) fn has_alert_offsets(&self, topic: TopicId, offsets: &AlertOffsets) -> bool {
        self.alert_offsets.get(&topic) == Some(offsets)
    }

    /// Has no event, like the checkpoint of a stream.
    pub(super) fn apply_checkpoint_alerts(
        &mut self,
        offsets: &BTreeMap<TopicId, AlertOffsets>,
    ) -> Vec<Event> {
        self.alert_offsets.extend(offsets.clone());
        self.alert_offsets.retain(|topic, _| self.catalog.topic_by_id(*topic).is_some());
        Vec::new()
    }

    /// Fails with `code` if any of `topics` is an alert. It names those of `by` and counts the others.
    pub(super) fn refuse_for_alerts(&self, by: &str, topics: &[&Arc<TopicInfo>], code: Code) -> Result<()> {
        let privileges = self.privileges(by);
        let alerts = topics
            .iter()
            .filter_map(|topic| Some((name_of_topic(&topic.name)?, privileges.sees_topic(topic))));
        let (seen, hidden): (Vec<_>, Vec<_>) = alerts.partition(|(_, is_seen)| *is_seen);
        if seen.is_empty() && hidden.is_empty() {
            return Ok(());
        }
        let error = Error::text(code, "the database is watched by the alerts:")
            .naming(seen.into_iter().map(|(name, _)| name))
            .hint("run DROP ALERT first");
        Err(match hidden.len() {
            0 => error,
            count => error.about(format_args!("({count} not visible to you: ask their owners or root)")),
        })
    }
}

/// Checks that one more alert may join those among `topics`.
pub(super) fn check_room<'a>(topics: impl Iterator<Item = &'a Arc<TopicInfo>>) -> Result<()> {
    if topics.filter(|topic| name_of_topic(&topic.name).is_some()).count() < ALERTS_MAX {
        return Ok(());
    }
    Err(Error::with(Code::RuleLimit, format_args!("alerts_max={ALERTS_MAX}"))
        .hint("drop an alert; one alert on a super table covers all its child tables"))
}
