//! The streams, alerts, integrations and queues that read a vgroup, and where each resumes.
//!
//! Every node derives this list from its own replica, so a reader holds the WAL exactly as long as it exists.

use std::collections::BTreeMap;

use model::alert::name_of_topic;
use model::integration::StartOffset;
use model::{DatabaseInfo, ServiceReader, Version, VgroupId};

use super::MnodeState;
use super::alerts::is_query_alert;

impl MnodeState {
    /// Includes those that are paused, disabled or failing.
    pub(crate) fn service_readers(&self, vgroup: VgroupId) -> Vec<ServiceReader> {
        let Some(database) = self.catalog.database_of(vgroup) else { return Vec::new() };
        let layout = &*database.info;
        let streams = self.streams().filter(|stream| stream.source_database == layout.name);
        let mut readers = Vec::from_iter(streams.filter_map(|stream| {
            let from = resume_point(&stream.progress.offsets, layout, vgroup)?;
            let (relation, child) = (stream.source_relation(), stream.source_child());
            let wait = stream.expiry_wait();
            Some(ServiceReader::Stream { id: stream.id.0, relation, child, from, wait })
        }));
        let alerts = self.catalog.topics_of(layout.id).filter(|topic| name_of_topic(&topic.name).is_some());
        for topic in alerts.filter(|topic| !is_query_alert(&topic.name, &topic.definition)) {
            // Until its offsets arrive, an alert holds all that is retained.
            let stored = self.alert_offsets.get(&topic.id);
            let from = stored.map_or(Some(Version::ZERO), |it| resume_point(&it.by_vgroup, layout, vgroup));
            readers.extend(from.map(|from| ServiceReader::Alert { topic: topic.id, from }));
        }
        let mut add_group = |group: &dyn Fn() -> String, topics: &[String], starts: &[StartOffset]| {
            let topics = topics.iter().filter_map(|name| self.catalog.topic(name).ok());
            for topic in topics.filter(|topic| topic.database == layout.id) {
                let start = starts.iter().find(|start| start.vgroup == vgroup && start.topic == topic.name);
                let start = start.map_or(Version::ZERO, |start| Version(start.version));
                readers.push(ServiceReader::Group { topic: topic.id, group: group(), start });
            }
        };
        for integration in self.integrations.iter().filter(|integration| !integration.is_backlog_dropped) {
            add_group(&|| integration.id.group(), &integration.topics, &integration.start);
        }
        for queue in &self.rules().queues {
            add_group(&|| queue.group(), &queue.topics(), &queue.start);
        }
        readers
    }
}

/// A reader that is still in the parent of a split has all of the children ahead. `None` if it will not read `vgroup`.
fn resume_point(
    offsets: &BTreeMap<VgroupId, Version>,
    layout: &DatabaseInfo,
    vgroup: VgroupId,
) -> Option<Version> {
    offsets.get(&vgroup).copied().or_else(|| {
        let mut ancestors = layout.ancestors(vgroup);
        ancestors.any(|ancestor| offsets.contains_key(&ancestor)).then_some(Version::ZERO)
    })
}
