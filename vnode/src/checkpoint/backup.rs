//! Exports a replica for a backup, and says what a restore needs to know about its checkpoint.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use model::invariant::Invariant as _;
use model::{Code, Error, Result, Version};
use store::cold::{ObjectName, RemoteContent, not_configured};
use store::{FileMeta, open_remote};
use wal::disk::Access;
use wal::{Disk, DumpFilter, Kind, WalError};

use super::{CheckpointFile, Checkpoints, DATA_DIR, Header, Snapshot};
use crate::blocking::blocking;
use crate::record::{MetaRecord, OffsetRecord};
use crate::replica::Replica;

/// The most remote files that stay open between the reads of backups.
const BACKUP_READS_MAX: usize = 16;

/// The checkpoint in an exported directory.
#[derive(Clone, Debug)]
pub struct ExportedCheckpoint {
    /// Its data files. Of a remote one, the directory has only the stub, which keeps the objects from a sweep. The stored
    /// checkpoint lists it as local, so the backup must hold its [content](crate::Vnode::read_remote) under its name.
    pub files: Vec<FileMeta>,
    /// The earliest time that the checkpoint and its files can be restored to.
    pub valid_from_ns: i64,
}

impl Checkpoints {
    pub(crate) async fn export_for_backup(
        &self,
        replica: &Replica,
        into: &Path,
    ) -> Result<ExportedCheckpoint> {
        // The export links closed segments and copies the open one. Rolling fsyncs while it blocks appends, so most of
        // that is done before.
        replica.group.sync().await?;
        replica.group.roll().await?;
        let now_ns = replica.clock.now_ns();
        let header = self.export(replica, into).await?;
        let last_loss = replica.state.read().expired.owners.values().map(|loss| loss.version).max();
        let (disk, log) = (Arc::clone(&replica.disk), into.join("wal"));
        let file = self.file.in_dir(into);
        blocking(move || {
            list_as_local(&file, &header)?;
            let valid_from_ns = valid_from_ns(&disk, &log, &header, last_loss, now_ns)?;
            Ok(ExportedCheckpoint { files: header.manifest.files.clone(), valid_from_ns })
        })
        .await
    }

    /// Reads a range of a remote file whose stub is in an export. The export outlasts the replica, so only the closing of
    /// the tier ends this early.
    pub(crate) async fn read_exported(
        &self,
        replica: &Replica,
        file: &FileMeta,
        range: Range<u64>,
    ) -> Result<Bytes> {
        let object = file.remote.invariant("only a remote file has an object")?.object;
        let known = self.backup_reads.lock().remove(&object);
        let content = match known {
            Some(content) => content,
            None => self.open_exported(replica, file, object).await?,
        };
        let is_last = range.end >= file.bytes;
        let bytes = content.read(range).await?;
        if !is_last {
            let mut reads = self.backup_reads.lock();
            // A backup that has failed leaves its file here.
            if reads.len() >= BACKUP_READS_MAX {
                reads.clear();
            }
            reads.insert(object, content);
        }
        Ok(bytes)
    }

    async fn open_exported(
        &self,
        replica: &Replica,
        file: &FileMeta,
        object: ObjectName,
    ) -> Result<RemoteContent> {
        let tier = replica.state.read().store.tier().ok_or_else(|| not_configured(object))?;
        let (disk, exports, file) = (Arc::clone(&replica.disk), self.exports.lock().clone(), file.clone());
        blocking(move || {
            let mut stubs = exports.iter().map(|(dir, _)| dir.join(DATA_DIR).join(file.local_name()));
            let gone =
                || Error::with(Code::Conflict, format_args!("no snapshot has data file {}", file.name));
            // The latest export is the least likely to be removed meanwhile.
            let stub = stubs.rfind(|stub| disk.open(stub, Access::Read).is_ok()).ok_or_else(gone)?;
            open_remote(&tier, &disk, &stub, &file)
        })
        .await
    }
}

/// Changes the copy `file` of the checkpoint with the header `base`, so that a restore needs no cold store. Blocks.
fn list_as_local(file: &CheckpointFile, base: &Header) -> Result<()> {
    if base.manifest.files.iter().all(|file| file.remote.is_none()) {
        return Ok(());
    }
    let mut header = base.clone();
    for file in &mut header.manifest.files {
        file.remote = None;
    }
    file.update(base, &header, &Snapshot::default())
}

/// Compaction, expiry and DROP change a checkpoint's data files without advancing it. The files may therefore already lack
/// what a later record removes. On a full disk they expire without a record, at an unknown time up to `now_ns`. The
/// version of the `last_loss` to expiry shows that.
fn valid_from_ns(
    disk: &Arc<dyn Disk>,
    log: &Path,
    header: &Header,
    last_loss: Option<Version>,
    now_ns: i64,
) -> Result<i64> {
    let of_wal = |e: WalError| Error::with(if e.is_damage() { Code::Damaged } else { Code::Io }, e);
    let from = header.applied().map(|applied| applied.next());
    let filter =
        DumpFilter { from, kinds: vec![Kind::Meta, Kind::Delete, Kind::Offset], ..DumpFilter::default() };
    let (mut time_ns, mut known) = (header.received_ns, header.applied());
    for found in wal::dump(disk, log, filter).map_err(of_wal)? {
        let record = found.map_err(of_wal)?.record;
        let may_remove = match record.kind {
            Kind::Meta => !matches!(
                MetaRecord::decode(&record.body)?,
                MetaRecord::CreateStable(_)
                    | MetaRecord::CreateTables(_)
                    | MetaRecord::SetTags { .. }
                    | MetaRecord::SetTagsOfMany { .. }
            ),
            Kind::Offset => matches!(
                OffsetRecord::decode(&record.body)?,
                OffsetRecord::Expire { .. } | OffsetRecord::ExpireTables(_) | OffsetRecord::Discard(_)
            ),
            _ => true,
        };
        if may_remove {
            (time_ns, known) = (time_ns.max(record.time_ns), Some(record.version));
        }
    }
    Ok(if last_loss > known { time_ns.max(now_ns) } else { time_ns })
}
