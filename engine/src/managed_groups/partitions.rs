//! The partitions of a managed group, and its positions in them.

use futures::future::BoxFuture;
use model::cold::ColdSort as _;
use model::integration::StartOffset;
use model::{Code, Error, Result, TopicId, Version, VgroupId};

use crate::engine::Engine;

/// One vgroup of one topic.
pub struct Partition<'a> {
    /// The topic's name.
    pub name: &'a str,
    /// The topic's id.
    pub topic: TopicId,
    /// The vgroup.
    pub vgroup: VgroupId,
}

impl Partition<'_> {
    /// Whether `offset` belongs to this partition.
    pub fn matches(&self, offset: &StartOffset) -> bool {
        offset.topic == self.name && offset.vgroup == self.vgroup
    }

    /// An offset in this partition.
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
    #[inline(never)]
    pub fn latest_offsets<'a>(&'a self, topics: &'a [String]) -> BoxFuture<'a, Result<Vec<StartOffset>>> {
        Box::pin(async move {
            let partitions = self.partitions(topics)?;
            let vgroups = partitions.iter().map(|partition| (partition.vgroup, ())).collect();
            let ends = self.router.scatter(vgroups, |vnode, asked| async move {
                vnode.log_end().await.map(|end| vec![end; asked.len()])
            });
            partitions.iter().zip(ends.await).map(|(partition, end)| Ok(partition.at(end?))).collect()
        })
    }

    /// The first retained version of each vgroup of `topics`. With these as its start, a group can tell what it has lost
    /// before its first commit. Empty if a vgroup is offline, because the group begins there without them too.
    #[inline(never)]
    pub fn earliest_offsets<'a>(&'a self, topics: &'a [String]) -> BoxFuture<'a, Vec<StartOffset>> {
        Box::pin(async move {
            let partitions = self.partitions(topics).unwrap_or_default();
            let asked = partitions.iter().map(|partition| (partition.vgroup, partition.topic)).collect();
            let offsets = self.router.scatter(asked, |vnode, topics: Vec<TopicId>| async move {
                vnode.offsets("", &topics).await
            });
            let starts = partitions
                .iter()
                .zip(offsets.await)
                .map(|(partition, offsets)| Some(partition.at(offsets.ok()?.log_first)));
            starts.collect::<Option<Vec<_>>>().unwrap_or_default()
        })
    }

    /// In the order of `topics`, and then of their vgroups' ids. Retired vgroups come after all live ones.
    pub fn partitions<'a>(&self, topics: &'a [String]) -> Result<Vec<Partition<'a>>> {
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
        partitions.cold_sort_by_key(|partition| is_retired(partition.vgroup));
        Ok(partitions)
    }
}

/// The version that SKIP moves to: the given one, or else the `end` of the WAL.
pub fn skip_target(vgroup: VgroupId, version: Option<Version>, end: Version) -> Result<Version> {
    let target = version.unwrap_or(end);
    if target > end {
        let detail = format!("version={target} is past the end of the WAL: vgroup={vgroup} end={end}");
        return Err(Error::with(Code::InvalidParameters, detail).hint("give a lower version, or LATEST"));
    }
    Ok(target)
}
