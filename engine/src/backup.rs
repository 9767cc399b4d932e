//! The server's side of an online backup. `docs/decisions/0025-backup.md` gives the reasons.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use model::{Clock as _, ClockAgreement, Code, Error, Feature, Result, Zone};
use routing::FileRange;

use crate::auth::secret::random_bytes;
use crate::engine::Engine;
pub use crate::running_backups::Backup;
use crate::running_backups::{BACKUPS_MAX, capture};
use crate::session::Session;

/// A backup of which nothing is read for this long is released.
const IDLE_TIMEOUT_NS: i64 = 15 * 60 * 1_000_000_000;

impl Engine {
    /// Takes the snapshots of a backup. With `allows_missing`, the listing names the vgroups that fail.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] unless the user is a super user, [`Code::BackupLimit`], [`Code::ClockUncertain`], or the
    /// error of a vgroup that is offline or damaged.
    #[inline(never)]
    pub fn begin_backup<'a>(
        &'a self,
        session: &'a Session,
        allows_missing: bool,
    ) -> BoxFuture<'a, Result<Arc<Backup>>> {
        Box::pin(async move {
            self.require_backup_privilege(session)?;
            // The time of the backup decides what `restore --until` may return.
            if let ClockAgreement::Outvoted { offset_ms } = self.clock.status().agreement {
                let detail = format!("dnode={} offset_ms={offset_ms}", self.cluster.id());
                return Err(Error::with(Code::ClockUncertain, detail)
                    .hint("correct the clock of this node, or take the backup through another node"));
            }
            let permit = Arc::clone(&self.backups.permits).try_acquire_owned();
            let permit = permit
                .map_err(|_| Error::with(Code::BackupLimit, format_args!("backups_max={BACKUPS_MAX}")))?;
            let mut capture =
                Box::pin(capture(&self.backups.snapshots, self.clock.now_ns(), allows_missing)).await?;
            capture.listing.add_clock(&self.clock.history());
            if self.metadata().level().has(Feature::BackupZone) {
                let zone = if let Zone::Named(zone) = self.time_zone() { zone.name() } else { "UTC" };
                capture.listing.zone = Some(zone.to_owned());
            }
            let id = u64::from_le_bytes(random_bytes().first_chunk().copied().unwrap_or_default()).max(1);
            tracing::info!(user = %session.user, files = capture.files.len(), "backup started");
            let last_read_ns = Arc::new(AtomicI64::new(self.clock.now_ns()));
            let backup = Arc::new(Backup { id, capture, last_read_ns, _permit: permit });
            let mut by_id = self.backups.by_id.lock();
            by_id.retain(|_, backup| backup.strong_count() > 0);
            by_id.insert(id, Arc::downgrade(&backup));
            Ok(backup)
        })
    }

    /// Keeps `backup` until nothing has been read of it for a long time or the server stops, and returns the reason.
    #[inline(never)]
    pub fn hold_backup(&self, backup: Arc<Backup>) -> BoxFuture<'_, Error> {
        Box::pin(async move {
            let deadline_ns = || backup.last_read_ns.load(Ordering::Relaxed).saturating_add(IDLE_TIMEOUT_NS);
            while self.clock.now_ns() < deadline_ns() {
                tokio::select! {
                    () = self.clock.sleep_until(deadline_ns()) => {}
                    () = self.shutting_down() => return Error::of(Code::ShuttingDown),
                }
            }
            tracing::warn!("releasing a backup that its client has stopped reading");
            Error::of(Code::BackupExpired)
        })
    }

    /// Streams a range of one of the files in a backup's listing.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`], [`Code::BackupExpired`], and [`Code::InvalidParameters`] for a range outside the files. The
    /// stream of a read from offset 0 fails with [`Code::Damaged`] if the file is damaged.
    #[inline(never)]
    pub fn read_backup<'a>(
        &'a self,
        session: &'a Session,
        id: u64,
        range: FileRange,
    ) -> BoxFuture<'a, Result<BoxStream<'static, Result<Bytes>>>> {
        Box::pin(async move {
            self.require_backup_privilege(session)?;
            let backup = self.backups.by_id.lock().get(&id).and_then(Weak::upgrade);
            let backup = backup.ok_or_else(|| Error::of(Code::BackupExpired))?;
            let (snapshot, file) = backup.capture.files.get(range.file).cloned().ok_or_else(|| {
                Error::with(Code::InvalidParameters, format_args!("the backup has no file={}", range.file))
            })?;
            let chunks = snapshot.read(FileRange { file, ..range }).await?;
            let (clock, last_read_ns) = (Arc::clone(&self.clock), Arc::clone(&backup.last_read_ns));
            Ok(chunks.inspect(move |_| last_read_ns.store(clock.now_ns(), Ordering::Relaxed)).boxed())
        })
    }

    fn require_backup_privilege(&self, session: &Session) -> Result<()> {
        session.check_open()?;
        if self.metadata().privileges(&session.user).is_super() {
            return Ok(());
        }
        Err(Error::of(Code::NoPrivilege)
            .hint("only root can take a backup, because it holds all data and secrets"))
    }
}
