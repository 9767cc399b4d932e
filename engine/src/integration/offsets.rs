//! An integration's positions in its vgroups: where it starts, and SKIP.

use mnode::IntegrationChange;
use model::integration::{Integration, StartOffset};
use model::{Code, Error, Result, TopicId, Version, VgroupId};

use crate::engine::Engine;
use crate::session::Session;

/// One vgroup of one topic.
pub(crate) struct Partition<'a> {
    pub name: &'a str,
    pub topic: TopicId,
    pub vgroup: VgroupId,
}

impl Partition<'_> {
    fn matches(&self, offset: &StartOffset) -> bool {
        offset.topic == self.name && offset.vgroup == self.vgroup
    }

    pub fn at(&self, version: Version) -> StartOffset {
        StartOffset { topic: self.name.to_owned(), vgroup: self.vgroup, version: version.0 }
    }

    /// The next version that a group with these `start` offsets reads.
    pub fn position(&self, start: &[StartOffset], committed: Option<Version>) -> Version {
        let start = start.iter().find(|offset| self.matches(offset));
        committed.max(start.map(|offset| Version(offset.version))).unwrap_or_default()
    }
}

impl Engine {
    /// The next version of each vgroup of `topics`.
    pub(crate) async fn latest_offsets(&self, topics: &[String]) -> Result<Vec<StartOffset>> {
        let partitions = self.partitions(topics)?;
        let vgroups = partitions.iter().map(|partition| (partition.vgroup, ())).collect();
        let ends = self.router.scatter(vgroups, |vnode, asked| async move {
            vnode.log_end().await.map(|end| vec![end; asked.len()])
        });
        partitions.iter().zip(ends.await).map(|(partition, end)| Ok(partition.at(end?))).collect()
    }

    /// Moves the start forward to `version`, or to the end of the WAL. Returns whether anything was skipped.
    pub(super) async fn skip_backlog(
        &self,
        session: &Session,
        stored: &Integration,
        vgroup: Option<VgroupId>,
        version: Option<Version>,
    ) -> Result<bool> {
        let mut partitions = self.partitions(&stored.topics)?;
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
        let offsets =
            self.router.scatter(topics, |vnode, topics| async move { vnode.offsets(group, &topics).await });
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

    /// In the order of `topics`, and then of their vgroups' ids. Retired vgroups come after all live ones.
    pub(crate) fn partitions<'a>(&self, topics: &'a [String]) -> Result<Vec<Partition<'a>>> {
        let catalog = self.cache.catalog();
        let mut partitions = Vec::new();
        for name in topics {
            let topic = catalog.topic(name)?.id;
            partitions.extend(catalog.topic_vgroups(topic).into_iter().map(|vgroup| Partition {
                name,
                topic,
                vgroup,
            }));
        }
        let is_retired = |vgroup| catalog.database_of(vgroup).is_some_and(|db| db.info.is_retired(vgroup));
        partitions.sort_by_cached_key(|partition| is_retired(partition.vgroup));
        Ok(partitions)
    }
}

/// The version that SKIP moves to: the given one, or else the `end` of the WAL.
pub(crate) fn skip_target(vgroup: VgroupId, version: Option<Version>, end: Version) -> Result<Version> {
    let target = version.unwrap_or(end);
    if target > end {
        let detail = format!("version={target} is past the end of the WAL: vgroup={vgroup} end={end}");
        return Err(Error::with(Code::InvalidParameters, detail).hint("give a lower version, or LATEST"));
    }
    Ok(target)
}
