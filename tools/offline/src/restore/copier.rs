//! Copies the files of a restore from the backups, in one step or several.

use backup::{Backup, Extraction, Progress as _, Repository, Staging};
use model::Result;
use model::invariant::Invariant as _;
use node::restore::PlannedFile;
use tool_admin::backup::Progress;

/// Fills a staging directory, and shows one progress for all steps.
pub(super) struct Copier<'a> {
    pub staging: Staging,
    repository: &'a Repository,
    backups: &'a [Backup],
    progress: Steps,
}

/// A progress whose total is that of all steps.
struct Steps(Progress);

impl backup::Progress for Steps {
    fn start(&self, _: u64) {}

    fn advance(&self, bytes: u64) {
        self.0.advance(bytes);
    }
}

impl<'a> Copier<'a> {
    /// `files` are those of all steps.
    pub fn new(
        repository: &'a Repository,
        backups: &'a [Backup],
        staging: Staging,
        files: &[PlannedFile],
    ) -> Result<Self> {
        let copier = Self { staging, repository, backups, progress: Steps(Progress::new("restoring")) };
        copier.progress.0.start(copier.bytes(files)?);
        Ok(copier)
    }

    pub async fn copy(&self, files: &[PlannedFile]) -> Result<()> {
        let mut extractions = Vec::new();
        for file in files {
            extractions.push(Extraction { backup: self.backup(file)?, file: file.file, path: &file.path });
        }
        self.repository.extract(&extractions, &self.staging, &self.progress).await
    }

    pub fn bytes(&self, files: &[PlannedFile]) -> Result<u64> {
        let mut bytes = 0_u64;
        for file in files {
            let listed = self.backup(file)?.listing().files.get(file.file);
            bytes = bytes.saturating_add(listed.invariant("the plan names a listed file")?.len);
        }
        Ok(bytes)
    }

    fn backup(&self, file: &PlannedFile) -> Result<&'a Backup> {
        self.backups.get(file.backup).invariant("the plan names a known backup")
    }
}
