//! Bounds the memory of open data files. An open file holds its footer, page index, table index and checksums, so a
//! scan of all history would otherwise keep memory in proportion to the data.

use std::cmp::Reverse;
use std::sync::Arc;

use super::Store;
use super::file::DataFile;

/// Files that were picked to be closed. It does not borrow the store.
#[derive(Debug)]
pub struct IdleFiles(Vec<Arc<DataFile>>);

impl IdleFiles {
    /// Running scans continue, and later ones open the files again. Blocks.
    pub fn close(self) {
        for file in self.0 {
            file.close();
        }
    }
}

impl Store {
    /// Counts the memory of the open files. If the server has too much of it, picks this store's share of the excess from
    /// the files that have been unused longest. Call it regularly, because the calls measure that time.
    pub fn idle_files(&self) -> Option<IdleFiles> {
        let open = self.files.iter().filter(|file| file.open_bytes() > 0);
        let mut open: Vec<(u64, &Arc<DataFile>)> = open.map(|file| (file.count_idle(), file)).collect();
        let mut own_bytes: usize = open.iter().map(|(_, file)| file.open_bytes()).sum();
        let mut charge = self.open_files.lock();
        charge.set(own_bytes);
        let kept_bytes = charge.budget().open_files_share(own_bytes);
        if own_bytes <= kept_bytes {
            return None;
        }
        // Of files that one scan has read, the next query is likelier to need the recent ones.
        open.sort_by_key(|(idle, file)| (Reverse(*idle), file.meta.last_tick_inclusive));
        let mut idle = Vec::new();
        for (_, file) in open {
            if own_bytes <= kept_bytes {
                break;
            }
            own_bytes = own_bytes.saturating_sub(file.open_bytes());
            idle.push(Arc::clone(file));
        }
        charge.set(own_bytes);
        Some(IdleFiles(idle))
    }
}
