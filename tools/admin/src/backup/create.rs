//! Takes a backup of a running server.

use async_trait::async_trait;
use backup::{Created, Mode, Pruned, Repository, Source};
use bytes::Bytes;
use client::BackupSession;
use futures::stream::BoxStream;
use indicatif::HumanBytes;
use model::backup::Listing;
use model::{Code, Error, Result};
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

    async fn read(&self, file: usize, offset: u64, len: u64) -> Result<BoxStream<'static, Result<Bytes>>> {
        self.0.read(file, offset, len).await
    }
}

pub(super) async fn create(repository: &Repository, args: &BackupArgs) -> Result<()> {
    let connection = args.connect.connect("", "UTC").await?;
    let begin = async { connection.begin_partial_backup().await.map(Snapshot) };
    let mode = if args.full { Mode::Full } else { Mode::Incremental };
    let created = Box::pin(repository.back_up(begin, mode, &Progress::new("copying"))).await?;

    // A closed stdout must not prevent pruning.
    let printed = print_line(&summary(&created));
    let missing = &created.backup.listing().missing;
    for vgroup in missing {
        note(&format!("cannot back up {vgroup}: {}", vgroup.reason));
    }
    let outcome = if missing.is_empty() {
        printed
    } else {
        let text = format!("the backup lacks {}", counted(missing.len(), "vgroup"));
        Err(Error::text(Code::Damaged, text)
            .hint("it has everything else; remove the cause that is named above, and take another backup"))
    };
    match created.lock_error {
        // Credentials that may only add objects are enough for a backup, but not for pruning.
        Some(error) if args.keep.is_some() => return Err(error),
        Some(error) => note(&format!("warning: {error}")),
        None => {}
    }
    let Some(keep) = args.keep else { return outcome };
    match repository.prune(keep).await? {
        None => note(
            "note: old backups were not removed, because another backup is running or was just interrupted",
        ),
        Some(Pruned { backups: 0, bytes: 0 }) => {}
        Some(Pruned { backups, bytes }) => {
            let removed = format!("removed {}, {}", counted(backups, "old backup"), HumanBytes(bytes));
            return outcome.and(print_line(&removed));
        }
    }
    outcome
}

fn summary(created: &Created) -> String {
    let listing = created.backup.listing();
    format!(
        "backup {} is {} as of {}: {}, {}, of which {} new",
        created.backup.id(),
        if listing.missing.is_empty() { "complete" } else { "partial" },
        time_text(listing.taken_ns),
        counted(listing.files.len(), "file"),
        HumanBytes(created.backup.bytes()),
        HumanBytes(created.written_bytes),
    )
}
