//! The position of a tail, which the page sends back with each poll.

use std::collections::BTreeMap;
use std::fmt;

use engine::TailStart;
use model::cold::ColdCollect as _;
use model::{TopicId, Version, VgroupId};

/// As text: `TOPIC_SINCE_VGROUP.VERSION_VGROUP.VERSION`. It grants nothing, so it needs no signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub topic: TopicId,
    since_ns: i64,
    positions: BTreeMap<VgroupId, Version>,
}

impl Cursor {
    pub const fn new(topic: TopicId, since_ns: i64) -> Self {
        Self { topic, since_ns, positions: BTreeMap::new() }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('_');
        let (topic, since_ns) = (TopicId(parts.next()?.parse().ok()?), parts.next()?.parse().ok()?);
        let positions = parts.map(|part| {
            let (vgroup, version) = part.split_once('.')?;
            Some((VgroupId(vgroup.parse().ok()?), Version(version.parse().ok()?)))
        });
        Some(Self { topic, since_ns, positions: positions.collect::<Option<_>>()? })
    }

    /// A vgroup without a position, such as one that was offline or the child of a split, starts at the start time.
    pub fn start(&self, vgroup: VgroupId) -> TailStart {
        self.positions.get(&vgroup).map_or(TailStart::Time(self.since_ns), |&at| TailStart::Version(at))
    }

    pub fn advance(&mut self, vgroup: VgroupId, next: Version) {
        self.positions.insert(vgroup, next);
    }

    pub fn restricted_to(&self, vgroups: &[VgroupId]) -> Self {
        let positions = vgroups.iter().filter_map(|vgroup| Some((*vgroup, *self.positions.get(vgroup)?)));
        Self { positions: positions.cold_collect(), ..Self::new(self.topic, self.since_ns) }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.topic, self.since_ns)?;
        self.positions.iter().try_for_each(|(vgroup, version)| write!(f, "_{vgroup}.{version}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_as_text_and_starts_new_vgroups_by_time() {
        let cursor = Cursor::parse("7_-5_2.10_3.0").unwrap();
        assert_eq!(cursor.to_string(), "7_-5_2.10_3.0");
        assert_eq!(cursor.start(VgroupId(2)), TailStart::Version(Version(10)));
        assert_eq!(cursor.start(VgroupId(4)), TailStart::Time(-5));
        assert_eq!(cursor.restricted_to(&[VgroupId(3), VgroupId(4)]).to_string(), "7_-5_3.0");
        assert_eq!(["7", "7_1_2", "7_1_2.-1", "x_1"].map(Cursor::parse), [None, None, None, None]);
    }
}
