//! The lag of consumer groups over time.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use engine::GroupBacklog;
use model::TopicId;
use model::cold::ColdSort as _;

use super::timeline::Timeline;

/// Their samples take at most 16 MiB.
const GROUPS_MAX: usize = 2_000;

/// By topic and group name.
#[derive(Debug, Default)]
pub(super) struct Lags(BTreeMap<(String, String), (TopicId, Timeline<f64>)>);

impl Lags {
    /// Keeps the groups that are most behind, and forgets those that are not listed.
    pub fn record(&mut self, now_ms: i64, mut groups: Vec<GroupBacklog>) {
        let mut previous = std::mem::take(&mut self.0);
        groups.cold_sort_by_key(|group| Reverse(group.versions));
        for group in groups.into_iter().take(GROUPS_MAX) {
            let is_known = group.vgroups_unknown == 0 && group.has_position;
            let key = (group.topic, group.group);
            // A topic that was created again under its old name starts anew.
            let found = previous.remove(&key).filter(|(topic, _)| *topic == group.topic_id);
            let mut timeline = found.map(|(_, timeline)| timeline).unwrap_or_default();
            timeline.push(now_ms, if is_known { group.versions as f64 } else { f64::NAN });
            self.0.insert(key, (group.topic_id, timeline));
        }
    }

    pub fn record_unknown(&mut self, now_ms: i64) {
        self.0.values_mut().for_each(|(_, timeline)| timeline.push(now_ms, f64::NAN));
    }

    pub fn points(&self, topic: &str, group: &str) -> Vec<(i64, f64)> {
        let found = self.0.get(&(topic.to_owned(), group.to_owned()));
        found.map(|(_, timeline)| timeline.to_vec()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(name: &str, versions: u64) -> GroupBacklog {
        let (topic, group) = ("t".to_owned(), name.to_owned());
        GroupBacklog { topic, group, versions, has_position: true, ..GroupBacklog::default() }
    }

    #[test]
    fn an_unknown_lag_is_a_gap_and_a_new_topic_has_no_past() {
        let mut lags = Lags::default();
        lags.record(1, vec![group("g", 5)]);
        lags.record(2, vec![GroupBacklog { vgroups_unknown: 1, ..group("g", 2) }]);
        lags.record_unknown(3);
        assert_eq!(format!("{:?}", lags.points("t", "g")), "[(1, 5.0), (2, NaN), (3, NaN)]");
        lags.record(4, vec![GroupBacklog { topic_id: TopicId(9), ..group("g", 1) }]);
        assert_eq!(lags.points("t", "g"), [(4, 1.0)]);
        lags.record(5, Vec::new());
        assert_eq!(lags.points("t", "g"), []);
    }

    #[test]
    fn the_groups_with_the_least_lag_are_left_out() {
        let mut lags = Lags::default();
        lags.record(1, (0..=GROUPS_MAX as u64).map(|lag| group(&lag.to_string(), lag)).collect());
        assert_eq!((lags.points("t", "0"), lags.points("t", "1")), (vec![], vec![(1, 1.0)]));
    }
}
