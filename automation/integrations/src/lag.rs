//! How far integrations are behind, for SHOW and the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::service::{ManagedGroup, by_vgroup};
use engine::{Backlog, Session};
use futures::future::BoxFuture;
use mnode::Executors;
use model::VgroupId;
use model::integration::{Integration, SinkType};
use routing::MNODE_GROUP;

use crate::service::Integrations;
use crate::status::Condition;

/// This node's share of the integrations' gauges. The sum over all nodes counts everything once.
#[derive(Debug, Default)]
pub struct IntegrationStatistics {
    /// The integration's name and its backlog, for each vgroup that this node leads.
    pub backlogs: Vec<(String, VgroupId, Backlog)>,
    /// The type of each disabled integration. Empty unless this node leads the mnode.
    pub disabled: Vec<SinkType>,
    /// Whether the catalog has any integration.
    pub is_used: bool,
}

impl Integrations {
    /// The backlog of each integration. `None` if a vgroup is offline or the backlog was dropped.
    pub(crate) async fn integration_backlogs(
        &self,
        integrations: &[Arc<Integration>],
    ) -> Vec<Option<Backlog>> {
        let by_vgroup = self.vgroup_backlogs(integrations, &|_| true).await;
        let total = |(integration, parts): (&Arc<Integration>, BTreeMap<_, _>)| {
            parts.into_values().fold((!integration.is_backlog_dropped).then(Backlog::default), Backlog::sum)
        };
        integrations.iter().zip(by_vgroup).map(total).collect()
    }

    /// The condition of each integration. Asks the vgroups only about those that no executor reports on.
    pub(crate) async fn conditions<'a>(
        &self,
        integrations: &[Arc<Integration>],
        executors: &'a Executors,
    ) -> Vec<Condition<'a>> {
        let (mut conditions, mut stopped) = (Vec::new(), Vec::new());
        for integration in integrations {
            let condition = Condition::of(integration, Some(executors));
            if !condition.is_reported() {
                stopped.push(Arc::clone(integration));
            }
            conditions.push(condition);
        }
        let mut backlogs = self.integration_backlogs(&stopped).await.into_iter();
        Vec::from_iter(conditions.into_iter().map(|condition| match condition.is_reported() {
            true => condition,
            false => condition.with_backlog(backlogs.next().flatten()),
        }))
    }

    /// With a session, the backlogs are limited to its user's integrations. `led` is sorted.
    #[inline(never)]
    pub fn statistics<'a>(
        &'a self,
        session: Option<&'a Session>,
        led: &'a [VgroupId],
    ) -> BoxFuture<'a, IntegrationStatistics> {
        Box::pin(async move {
            let metadata = self.engine.metadata();
            if metadata.integrations().next().is_none() {
                return IntegrationStatistics::default();
            }
            let shown = match session {
                Some(session) => self.own_integrations(session),
                None => metadata.integrations().cloned().collect(),
            };
            let by_vgroup = self.vgroup_backlogs(&shown, &|vgroup| led.binary_search(&vgroup).is_ok()).await;
            let backlogs = shown.iter().zip(by_vgroup).flat_map(|(integration, parts)| {
                parts
                    .into_iter()
                    .filter_map(|(vgroup, backlog)| Some((integration.name.clone(), vgroup, backlog?)))
            });
            let leads_mnode = self.engine.cluster().leader(MNODE_GROUP) == Some(self.engine.cluster().id());
            let disabled = metadata.integrations().filter(|found| leads_mnode && found.disabled_ms.is_some());
            IntegrationStatistics {
                backlogs: backlogs.collect(),
                disabled: disabled.map(|found| found.sink).collect(),
                is_used: true,
            }
        })
    }

    /// For each integration, its backlog in each of the wanted vgroups. `None` if that vgroup is offline.
    async fn vgroup_backlogs(
        &self,
        integrations: &[Arc<Integration>],
        is_wanted: &(dyn Fn(VgroupId) -> bool + Sync),
    ) -> Vec<BTreeMap<VgroupId, Option<Backlog>>> {
        let groups = integrations.iter().map(|integration| ManagedGroup {
            name: integration.id.group(),
            topics: if integration.is_backlog_dropped { Vec::new() } else { integration.topics.clone() },
            start: &integration.start,
        });
        let groups = Vec::from_iter(groups);
        self.engine.partition_backlogs(&groups, is_wanted).await.into_iter().map(by_vgroup).collect()
    }
}
