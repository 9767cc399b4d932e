//! SKIP, which moves an integration past its backlog.

use engine::Session;
use engine::service::skip_target;
use mnode::IntegrationChange;
use model::integration::Integration;
use model::{Code, Error, Result, Version, VgroupId};

use crate::service::Integrations;

impl Integrations {
    /// Moves the start forward to `version`, or to the end of the WAL. Returns whether anything was skipped.
    pub(crate) async fn skip_backlog(
        &self,
        session: &Session,
        stored: &Integration,
        vgroup: Option<VgroupId>,
        version: Option<Version>,
    ) -> Result<bool> {
        let mut partitions = self.engine.partitions(&stored.topics)?;
        partitions.retain(|partition| vgroup.is_none_or(|vgroup| vgroup == partition.vgroup));
        if let (Some(vgroup), []) = (vgroup, partitions.as_slice()) {
            return Err(Error::with(
                Code::VgroupNotExist,
                format_args!("vgroup={vgroup} integration={}", stored.name),
            )
            .hint("SHOW SUBSCRIPTIONS lists the vgroups that it reads"));
        }
        let first = partitions.first().map(|partition| partition.vgroup);
        if version.is_some() && partitions.iter().any(|partition| Some(partition.vgroup) != first) {
            return Err(Error::with(Code::InvalidParameters, "each vgroup has its own versions")
                .hint("write SKIP VGROUP n TO VERSION v"));
        }
        let group = &stored.id.group();
        let topics = partitions.iter().map(|partition| (partition.vgroup, partition.topic)).collect();
        let offsets = self
            .engine
            .router()
            .scatter(topics, |vnode, topics| async move { vnode.offsets(group, &topics).await });
        let mut start = stored.start.clone();
        for (partition, offsets) in partitions.iter().zip(offsets.await) {
            let offsets = offsets?;
            let target = skip_target(partition.vgroup, version, offsets.log_end)?;
            if target > partition.position(&stored.start, offsets.committed) {
                start.retain(|offset| !partition.matches(offset));
                start.push(partition.at(target));
            }
        }
        if start == stored.start {
            return Ok(false);
        }
        let update = IntegrationChange::Update(Box::new(Integration { start, ..stored.clone() }));
        self.change_integration(session, stored.id, update, "UPDATED").await.map(|()| true)
    }
}
