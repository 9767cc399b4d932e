//! `DIR/NODE`: the cluster that a data directory belongs to, its dnode id, and the last known addresses of its peers.
//!
//! ```text
//! cluster 4711
//! dnode 2
//! peer 1 db1.example:6030
//! crc32 5f0c11d2
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use model::{Code, DnodeId, Error, Result};
use wal::Disk;

use super::checked_text;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub cluster: u64,
    pub dnode: DnodeId,
    /// Lets a node that has lost its metadata find the others.
    pub peers: BTreeMap<DnodeId, String>,
}

impl Identity {
    /// `None` for a directory that belongs to no cluster. Blocks.
    pub fn read(disk: &dyn Disk, file: &Path) -> Result<Option<Self>> {
        let Some(bytes) = wal::read_file(disk, file).map_err(|e| io("read", file, e))? else {
            return Ok(None);
        };
        let damaged = || {
            Error::with(Code::Damaged, format_args!("path={}", file.display()))
                .hint("if its vgroups have other replicas, empty the data directory and start with --join")
        };
        checked_text::open(&bytes).and_then(Self::parse).map(Some).ok_or_else(damaged)
    }

    /// Blocks.
    pub fn write(&self, disk: &dyn Disk, file: &Path) -> Result<()> {
        let checked = checked_text::seal(&self.to_string());
        wal::write_file_atomic(disk, file, checked.as_bytes()).map_err(|e| io("write", file, e))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let cluster = lines.next()?.strip_prefix("cluster ")?.parse().ok()?;
        let dnode = DnodeId(lines.next()?.strip_prefix("dnode ")?.parse().ok()?);
        let peer = |line: &str| {
            let (id, endpoint) = line.strip_prefix("peer ")?.split_once(' ')?;
            Some((DnodeId(id.parse().ok()?), endpoint.to_owned()))
        };
        Some(Self { cluster, dnode, peers: lines.map(peer).collect::<Option<_>>()? })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "cluster {}\ndnode {}", self.cluster, self.dnode)?;
        self.peers.iter().try_for_each(|(id, endpoint)| writeln!(f, "peer {id} {endpoint}"))
    }
}

fn io(verb: &str, file: &Path, cause: std::io::Error) -> Error {
    let text = format!("cannot {verb} the node's identity: path={} cause={cause}", file.display());
    Error::text(Code::Io, text).caused_by(cause)
}

#[cfg(test)]
mod tests {
    use wal::StdDisk;

    use super::*;

    #[test]
    fn an_identity_round_trips_and_a_changed_id_is_damage() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("NODE");
        assert_eq!(Identity::read(&StdDisk, &file).unwrap(), None);
        let identity =
            Identity { cluster: 9, dnode: DnodeId(2), peers: [(DnodeId(1), "[::1]:7".into())].into() };
        identity.write(&StdDisk, &file).unwrap();
        assert_eq!(Identity::read(&StdDisk, &file).unwrap(), Some(identity));
        let text = std::fs::read_to_string(&file).unwrap();
        // The previous release takes any other line for damage.
        assert!(text.starts_with("cluster 9\ndnode 2\npeer 1 [::1]:7\ncrc32 "), "{text}");
        std::fs::write(&file, text.replace("dnode 2", "dnode 3")).unwrap();
        assert_eq!(Identity::read(&StdDisk, &file).unwrap_err().code(), Code::Damaged);
    }
}
