//! `tidemark restore --to-cold-store`.

use model::Result;
use node::local::tier::Tiering;
use node::restore::{ColdRestore, ColdTarget, RestorePlan, RestoreReport};
use tool_admin::backup::counted;
use tool_common::note;

use super::copier::Copier;

/// Restores and publishes the directory. It holds one remote file at a time.
pub(super) async fn restore(
    copier: Copier<'_>,
    plan: &RestorePlan,
    tiering: Tiering,
) -> Result<RestoreReport> {
    // Objects in a directory get the modes that a server gives them.
    node::local::permissions::restrict_new_files();
    let target = ColdTarget::choose(tiering).await?;
    copier.copy(&Vec::from_iter(plan.files.iter().filter(|file| !file.is_data()).cloned())).await?;
    let mut restore = ColdRestore::begin(copier.staging.path(), plan, &target).await?;
    let (remote, prefix) = (std::mem::take(&mut restore.remote_files), target.prefix());
    let files = counted(remote.len(), "file");
    // Before the first object, because a process that is killed cannot say it later.
    note(&format!(
        "moving {files} of {} MiB to {prefix}, and keeping {} MiB of data files on the disk",
        copier.bytes(&remote)?.div_ceil(1 << 20),
        copier.bytes(&restore.local_files)?.div_ceil(1 << 20),
    ));
    let mut leftovers = Leftovers(None);
    if !remote.is_empty() {
        restore.create_prefix().await?;
        leftovers.0 = Some(prefix.clone());
    }
    // These first, so that a disk that is too small shows before the uploads.
    copier.copy(&restore.local_files).await?;
    for file in &remote {
        copier.copy(std::slice::from_ref(file)).await?;
        restore.upload(file).await?;
    }
    let mut report = restore.finish().await?;
    copier.staging.publish()?;
    if leftovers.0.take().is_some() {
        report.notes.push(format!(
            "moved {files} to {prefix}, so start the server with the same [tiering]; \
             if you delete this directory for good, delete that prefix too"
        ));
    }
    Ok(report)
}

/// Names the prefix of a restore that fails or is interrupted.
struct Leftovers(Option<String>);

impl Drop for Leftovers {
    fn drop(&mut self) {
        if let Some(prefix) = &self.0 {
            note(&format!("the unfinished restore has left objects below {prefix}; delete that prefix"));
        }
    }
}
