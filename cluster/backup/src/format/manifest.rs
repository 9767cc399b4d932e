//! The manifest of one backup, and the header of the repository.

use std::fmt;

use model::backup::Listing;
use serde::{Deserialize, Serialize};

use super::Object;

/// The file that marks a destination as a repository.
pub(crate) const HEADER: &str = "tidemark-backup.json";
/// The directory of the manifests.
pub(crate) const MANIFESTS: &str = "manifests";

/// Names a backup, and orders backups from the oldest to the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupId {
    /// One more than that of the newest backup that was complete when this one began. Concurrent backups share it.
    pub number: u64,
    /// The server's time of the snapshot, in nanoseconds since the epoch.
    pub taken_ns: i64,
}

impl BackupId {
    /// Parses the name of a manifest. `None` for a file that Tidemark did not write.
    pub(crate) fn of_file(name: &str) -> Option<Self> {
        let text = name.strip_suffix(".json")?;
        let (number, taken_ns) = text.split_once('-')?;
        let id = Self { number: number.parse().ok()?, taken_ns: taken_ns.parse().ok()? };
        (id.to_string() == text).then_some(id)
    }

    /// The name of the manifest in the store.
    pub(crate) fn path(self) -> String {
        format!("{MANIFESTS}/{self}.json")
    }
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:06}-{}", self.number, self.taken_ns)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Header {
    /// Written after the manifest. Without it, a lost manifest would silently restore an older backup.
    pub newest: Option<BackupId>,
}

/// Names every object of one backup, so no backup depends on another's manifest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub id: BackupId,
    pub listing: Listing,
    /// For each file of the listing, its pieces in order.
    pub objects: Vec<Vec<Object>>,
}

impl Manifest {
    /// Whether the objects add up to the files.
    pub(crate) fn is_consistent(&self) -> bool {
        let lengths = self.objects.iter().map(|objects| objects.iter().map(|object| object.len).sum::<u64>());
        lengths.eq(self.listing.files.iter().map(|file| file.len))
    }
}
