//! What a server tells a client about the files of an online backup. Backups store it as JSON, so a new field needs a
//! default.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{ClockHistory, Code, Error, Result, Version};

/// The group number of the mnode. Every other number is a vgroup.
pub const MNODE_GROUP: u32 = 1;

/// No vgroup reaches this version without a restore. The bits from this one up hold the day of the last restore.
pub const RESTORED_VERSION_MIN: Version = Version(1 << 40);
/// Days count from 2026, so that versions are exact as JSON numbers until 2048.
const FIRST_DAY_S: i64 = 1_767_225_600;
const DAY_S: u64 = 86_400;
/// A later restore on the same day jumps further by this many versions per second.
const JUMP_VERSIONS_PER_S: u64 = 1 << 14;
/// A restore continues in the next block of the part without the day, at a place that depends only on the time.
const BLOCK_VERSIONS: u64 = 1 << 33;
/// A block has places for a version's day and the days before it, because each restore raises the day, also beyond today.
const BLOCK_DAYS: u64 = 5;
/// From here on a restore adds only the time of day, so that 40 bits last for hundreds of restores in a row.
const BLOCKS_END: u64 = 1 << 39;

/// The part of `version` without the day of a restore. It keeps rising across restores, and has 40 bits.
#[must_use]
pub const fn version_without_day(version: Version) -> u64 {
    version.0 % RESTORED_VERSION_MIN.0
}

/// The part of `version` with the day of a restore, or zero. The last jump before `version` leads across it.
#[must_use]
pub const fn day_of_version(version: Version) -> Version {
    Version(version.0 - version_without_day(version))
}

/// The lowest version at which any vgroup continues after a restore at `restored_ns`. The part without the day jumps too,
/// even at midnight, because a restored alert may have seen versions that its restored vgroup lacks.
#[must_use]
pub fn version_of_restore(restored_ns: i64) -> Version {
    version_after_restore(Version::ZERO, restored_ns)
}

/// Where a vgroup continues after a restore at `restored_ns`, if it is known to have used the versions below `used_next`.
///
/// That is beyond what any earlier restore has reached, or more than 2^30 versions below its start. With the same
/// `used_next` it is always beyond. `docs/decisions/0025-backup.md` has the conditions.
#[must_use]
pub fn version_after_restore(used_next: Version, restored_ns: i64) -> Version {
    let time_s = u64::try_from(restored_ns / 1_000_000_000 - FIRST_DAY_S).unwrap_or(0);
    let (today, used) = (time_s / DAY_S + 1, version_without_day(used_next));
    let day = today.max(used_next.0 / RESTORED_VERSION_MIN.0 + 1);
    let midnight = if used < BLOCKS_END {
        let day_in_block = BLOCK_DAYS - 1 - (day - today) % BLOCK_DAYS;
        (used / BLOCK_VERSIONS + 1) * BLOCK_VERSIONS + day_in_block * DAY_S * JUMP_VERSIONS_PER_S
    } else {
        used
    };
    let without_day = midnight + (time_s % DAY_S + 1) * JUMP_VERSIONS_PER_S;
    Version(day.saturating_mul(RESTORED_VERSION_MIN.0).saturating_add(without_day))
}

/// The directory of a group's files, relative to the data directory.
#[must_use]
pub fn directory_of(group: u32) -> String {
    if group == MNODE_GROUP { "mnode".to_owned() } else { format!("vnode/{group}") }
}

/// The contents of one backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// Identifies the server or cluster. It stays the same when a single node becomes a cluster. A restored server gets
    /// a new one.
    pub server: String,
    /// The release that the server ran.
    pub release: String,
    /// The data format of the files.
    pub format: u32,
    /// The backup holds everything that was acknowledged before this time, in nanoseconds since the epoch.
    pub taken_ns: i64,
    /// The clocks of the node that took the backup, and of those that led a group. Empty before format 10.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clocks: Vec<ClockHistory>,
    /// The name of the server's time zone. `None` before format 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The mnode and the vgroups.
    pub groups: Vec<Group>,
    /// The files of all groups.
    pub files: Vec<File>,
    /// Empty unless the backup may lack vgroups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<Database>,
    /// The vgroups that were offline or damaged. They are not among the groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<Missing>,
}

/// A database of the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    /// Its name.
    pub name: String,
    /// Its vgroups, whether the backup has them or not.
    pub vgroups: Vec<u32>,
}

/// A vgroup that a backup lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    /// Its id.
    pub vgroup: u32,
    /// The name of its database.
    pub database: String,
    /// Why it could not be copied.
    pub reason: String,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "vgroup {} of database {}", self.vgroup, self.database)
    }
}

/// The snapshot of the mnode or of one vgroup: a checkpoint, and a WAL that continues it. A vgroup that was created
/// during the backup has neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Group {
    /// The vgroup, or [`MNODE_GROUP`].
    pub id: u32,
    /// The earliest time that the checkpoint and its data files can be restored to.
    pub checkpoint_ns: i64,
    /// The first version in the WAL.
    pub first_version: u64,
    /// The version after the last one in the WAL.
    pub next_version: u64,
    /// The group is not needed to restore an earlier time.
    pub created_ns: i64,
    /// Whether the vgroup was split, and is kept only for consumers.
    pub is_retired: bool,
    /// KEEP of the vgroup's database.
    pub keep_minutes: u64,
}

/// One file of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Relative to the data directory, with `/` as the separator.
    pub path: String,
    /// The length in bytes.
    pub len: u64,
    /// Files of one [server](Listing::server) that have the same identity have the same bytes. `None` if unknown.
    #[serde(default)]
    pub identity: Option<String>,
}

impl Listing {
    /// The listing as JSON.
    ///
    /// # Errors
    /// None in practice.
    pub fn encode(&self) -> Result<Vec<u8>> {
        serde_json::to_vec(self).map_err(Error::internal)
    }

    /// Parses the result of [`Self::encode`].
    ///
    /// # Errors
    /// [`Code::BadRequest`].
    pub fn decode(json: &[u8]) -> Result<Self> {
        serde_json::from_slice(json).map_err(|cause| {
            Error::with(Code::BadRequest, format!("cannot decode the listing of a backup: cause={cause}"))
                .hint("run the same release on the client and the server")
        })
    }

    /// Adds the history of a clock, unless it is listed.
    pub fn add_clock(&mut self, history: &ClockHistory) {
        if !self.clocks.contains(history) {
            self.clocks.push(history.clone());
        }
    }

    /// What the backup would lack without the file at `path`. `None` if it cannot do without it.
    #[must_use]
    pub fn missing_without(&self, path: &str, cause: &Error) -> Option<Missing> {
        let vgroup: u32 = path.strip_prefix("vnode/")?.split_once('/')?.0.parse().ok()?;
        let database = self.databases.iter().find(|database| database.vgroups.contains(&vgroup))?;
        Some(Missing { vgroup, database: database.name.clone(), reason: cause.to_string() })
    }

    /// Whether it has every vgroup of this database. A listing that names no databases has all.
    #[must_use]
    pub fn has_database(&self, name: &str) -> bool {
        let existed =
            self.databases.is_empty() || self.databases.iter().any(|database| database.name == name);
        existed && self.missing.iter().all(|missing| missing.database != name)
    }

    /// The group with this id.
    #[must_use]
    pub fn group(&self, id: u32) -> Option<&Group> {
        self.groups.iter().find(|group| group.id == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 10:00 UTC.
    const START_S: u64 = 1_800_093_600;

    #[derive(Clone, Copy, Debug)]
    struct Server {
        started_s: u64,
        used_next: u64,
        first: u64,
    }

    impl Server {
        fn restored(used_next: u64, started_s: u64) -> Self {
            let restored_ns = i64::try_from(started_s).unwrap() * 1_000_000_000;
            Self { started_s, used_next, first: version_after_restore(Version(used_next), restored_ns).0 }
        }

        /// Its next version, if it writes as fast as the jumps allow.
        const fn reached(self, now_s: u64) -> u64 {
            self.first + (now_s - self.started_s) * JUMP_VERSIONS_PER_S
        }
    }

    /// Restores the first and the last backup of each server at various later times, `left` times in a row.
    fn check_restores(servers: &mut Vec<Server>, left: u32) {
        let last_s = servers.last().unwrap().started_s;
        for now_s in [1, 14_000, DAY_S - 100, DAY_S, 50 * DAY_S].map(|gap_s| last_s + gap_s) {
            let backups = Vec::from_iter(servers.iter().flat_map(|of| [of.first + 1, of.reached(now_s)]));
            for used_next in backups {
                let new = Server::restored(used_next, now_s);
                assert!(new.first > used_next + RESTORED_VERSION_MIN.0, "{new:?}");
                assert!(version_without_day(Version(new.first)) > version_without_day(Version(used_next)));
                for earlier in &*servers {
                    let is_far_below =
                        new.first + (1 << 30) < earlier.first && earlier.used_next != used_next;
                    assert!(new.first >= earlier.reached(now_s) || is_far_below, "{new:?} after {servers:?}");
                }
                if left > 1 {
                    servers.push(new);
                    check_restores(servers, left - 1);
                    servers.pop();
                }
            }
        }
    }

    #[test]
    fn a_restore_is_beyond_or_far_below_each_earlier_one() {
        check_restores(&mut vec![Server { started_s: START_S - 1, used_next: 0, first: 0 }], 4);
    }

    #[test]
    fn the_part_without_the_day_rises_across_hundreds_of_restores() {
        let mut last = Version(100);
        for days in 0..400 {
            let next = Version(Server::restored(last.0, START_S + days * DAY_S).first);
            assert!(version_without_day(next) > version_without_day(last) && next.0 < 1 << 53, "{next}");
            last = next;
        }
    }
}
