//! Takes a backup of a running server.

use async_trait::async_trait;
use backup::{Created, Mode, Pruned, Repository, Source};
use bytes::Bytes;
use client::BackupSession;
use futures::stream::BoxStream;
use indicatif::HumanBytes;
use model::Result;
use model::backup::Listing;
use tool_common::note;
use tool_common::print::print_line;

use super::progress::Progress;
use super::{BackupArgs, counted, time_text};

struct Snapshot(BackupSession);

#[async_trait]
impl Source for Snapshot {
    fn listing(&self) -> &Listing {
        self.0.listing()
    }

    async fn read(&self, file: usize, len: u64) -> Result<BoxStream<'static, Result<Bytes>>> {
        self.0.read(file, 0, len).await
    }
}

pub(super) async fn create(repository: &Repository, args: &BackupArgs) -> Result<()> {
    let connection = args.connect.connect("", "UTC").await?;
    let begin = async { connection.begin_backup().await.map(Snapshot) };
    let mode = if args.full { Mode::Full } else { Mode::Incremental };
    let created = Box::pin(repository.back_up(begin, mode, &Progress::new("copying"))).await?;

    // A closed stdout must not prevent pruning.
    let printed = print_line(&summary(&created));
    match created.lock_error {
        // Credentials that may only add objects are enough for a backup, but not for pruning.
        Some(error) if args.keep.is_some() => return Err(error),
        Some(error) => note(&format!("warning: {error}")),
        None => {}
    }
    let Some(keep) = args.keep else { return printed };
    match repository.prune(keep).await? {
        None => note(
            "note: old backups were not removed, because another backup is running or was just interrupted",
        ),
        Some(Pruned { backups: 0, bytes: 0 }) => {}
        Some(Pruned { backups, bytes }) => {
            print_line(&format!("removed {}, {}", counted(backups, "old backup"), HumanBytes(bytes)))?;
        }
    }
    printed
}

fn summary(created: &Created) -> String {
    let listing = created.backup.listing();
    format!(
        "backup {} is complete as of {}: {}, {}, of which {} new",
        created.backup.id(),
        time_text(listing.taken_ns),
        counted(listing.files.len(), "file"),
        HumanBytes(created.backup.bytes()),
        HumanBytes(created.written_bytes),
    )
}
