//! Decides when a local file is deleted. A file can come back from the cold tier under its old name while a reader still
//! holds the handle from before it left, so several handles can stand for it.

/// Shared by the handles of one file. Each is identified by its incarnation number.
#[derive(Debug, Default)]
pub(super) struct LocalName {
    holders: Vec<u64>,
    /// The newest handle. Only it knows whether a manifest lists the file.
    owner: u64,
    is_obsolete: bool,
}

impl LocalName {
    /// Adds the newest handle.
    pub(super) fn hold(&mut self, incarnation: u64) {
        self.holders.push(incarnation);
        self.owner = incarnation;
        self.is_obsolete = false;
    }

    /// Removes a handle, and returns whether the file must be deleted now.
    pub(super) fn release(&mut self, incarnation: u64, is_obsolete: bool) -> bool {
        self.holders.retain(|holder| *holder != incarnation);
        if self.owner == incarnation {
            self.is_obsolete = is_obsolete;
        }
        self.holders.is_empty() && std::mem::take(&mut self.is_obsolete)
    }
}
