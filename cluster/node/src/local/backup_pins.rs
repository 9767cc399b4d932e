//! Which databases have objects in the cold store that a running backup may still read.

use std::sync::{Arc, Weak};

use model::{Code, DatabaseId, Error, Result};
use parking_lot::Mutex;

/// Held by a snapshot that has remote files. It outlasts the replica, which may be moved, split or rebuilt meanwhile.
pub(super) type BackupPin = Arc<DatabaseId>;

/// The pins of one node.
#[derive(Debug, Default)]
pub(crate) struct BackupPins(Mutex<Vec<Weak<DatabaseId>>>);

impl BackupPins {
    pub(super) fn pin(&self, database: DatabaseId) -> BackupPin {
        let (pin, mut pins) = (Arc::new(database), self.0.lock());
        pins.retain(|pin| pin.strong_count() > 0);
        pins.push(Arc::downgrade(&pin));
        pin
    }

    pub fn check_unpinned(&self, database: DatabaseId) -> Result<()> {
        if self.0.lock().iter().filter_map(Weak::upgrade).all(|pin| *pin != database) {
            return Ok(());
        }
        Err(Error::text(Code::Conflict, "a running backup still needs objects in the cold store")
            .hint("keep the cold store, and run the statement again when the backup has ended"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_pinned_until_its_last_backup_ends() {
        let (pins, database) = (BackupPins::default(), DatabaseId(1));
        let mut held = vec![pins.pin(database), pins.pin(database)];
        pins.check_unpinned(DatabaseId(2)).unwrap();
        while !held.is_empty() {
            assert_eq!(pins.check_unpinned(database).unwrap_err().code(), Code::Conflict);
            held.pop();
        }
        pins.check_unpinned(database).unwrap();
    }
}
