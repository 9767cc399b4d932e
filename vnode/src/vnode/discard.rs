//! The methods of a [`Vnode`] that give up damaged data files.

use futures::future::BoxFuture;
use model::{Result, TableUid};
use store::{BucketKey, Discard, DiscardedFile, FileMeta, VerifiedFile};
use wal::disk::UncachedDisk;

use super::Vnode;
use crate::blocking::blocking;
use crate::discarded::{InspectedFile, LostRows};
use crate::propose;
use crate::state::VnodeState;

impl Vnode {
    /// Reads this replica's files of one bucket past the page cache, records their damage, and says what the damaged
    /// ones held. It downloads remote files, and counts one with a lost object as damaged.
    ///
    /// # Errors
    /// I/O errors; the cold store is unavailable or not configured.
    #[inline(never)]
    pub fn inspect_bucket(&self, key: BucketKey) -> BoxFuture<'_, Result<Vec<InspectedFile>>> {
        Box::pin(async move {
            let pinned = self.replica.state.read().store.pin_bucket(key);
            self.replica.until_closing(Box::pin(pinned.check_objects())).await?;
            let disk = UncachedDisk::over(&self.replica.disk, None);
            let verified = blocking(move || pinned.verify(&disk)).await?;
            let mut files = {
                let state = self.replica.state.read();
                let files = Vec::from_iter(verified.iter().map(|file| describe(&state, file)));
                // The descriptions would lack the rows of a table that could not be read.
                state.tables.check()?;
                files
            };
            for found in &mut files {
                let tables = Vec::from_iter(found.lost.iter().flatten().map(|rows| rows.uid));
                if !tables.is_empty() {
                    found.intact_rows =
                        self.planner.count_intact_rows(key.0, &tables, found.file.time).await?;
                }
            }
            Ok(files)
        })
    }

    /// Logs that a file is given up. The caller has checked that no replica has a
    /// good copy. Each replica's checkpoint lists its file until the next flush or tick.
    ///
    /// # Errors
    /// [`model::Code::Conflict`] if this replica has neither the file nor damage in its bucket; [`model::Code::NotLeader`];
    /// [`model::Code::VgroupSplit`]; WAL errors.
    #[inline(never)]
    pub fn discard_files(&self, discard: Discard) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let proposer = &self.replica.proposer;
            proposer
                .pipelined(|state, context, _| propose::control::discard(state, context, discard))
                .await
                .map(drop)
        })
    }
}

fn describe(state: &VnodeState, file: &VerifiedFile) -> InspectedFile {
    let FileMeta { name, checksum, owner, generation, rows, .. } = &file.meta;
    let stable = state.stable_info(*owner).map(|stable| stable.name.as_str());
    InspectedFile {
        file: DiscardedFile { name: name.clone(), checksum: *checksum, time: file.meta.time() },
        generation: *generation,
        rows: *rows,
        owner: stable.or_else(|| state.tables.name(*owner)).unwrap_or_default().to_owned(),
        lost: file.is_damaged.then(|| lost_rows(state, file)),
        intact_rows: 0,
    }
}

fn lost_rows(state: &VnodeState, file: &VerifiedFile) -> Vec<LostRows> {
    let (meta, tables) = (&file.meta, &state.tables);
    let name = |table: TableUid| tables.name(table).filter(|_| tables.exists(table)).map(str::to_owned);
    if let Some(index) = &file.index {
        return index
            .iter()
            .filter_map(|rows| {
                Some(LostRows {
                    uid: rows.table,
                    table: name(rows.table)?,
                    count: Some(rows.count),
                    time: rows.time,
                })
            })
            .collect();
    }
    let mut candidates =
        if tables.exists(meta.owner) { vec![meta.owner] } else { tables.children(meta.owner) };
    candidates.retain(|table| (meta.first_table..=meta.last_table).contains(table));
    candidates
        .into_iter()
        .filter_map(|uid| Some(LostRows { uid, table: name(uid)?, count: None, time: meta.time() }))
        .collect()
}
