//! `tidemark restore`: creates a data directory from a backup.

mod args;
mod cold;
mod copier;

use std::process::ExitCode;

use backup::{Backup, Repository, Staging};
use model::{Code, Error, Result};
use node::local::tier::Tiering;
use node::restore::{finish_restore, plan_restore};
use tool_admin::backup::{counted, time_text};
use tool_common::print::print_line;
use tool_common::{Signals, note};

use self::copier::Copier;

pub use args::RestoreArgs;

/// Runs `tidemark restore`.
pub(crate) async fn run(args: RestoreArgs, tiering: Option<Tiering>) -> Result<ExitCode> {
    let mut signals = Signals::new()?;
    // Dropping the work deletes the staging directory.
    tokio::select! {
        biased;
        restored = Box::pin(restore(&args, tiering)) => restored.map(|()| ExitCode::SUCCESS),
        () = signals.next() => {
            note("interrupted: nothing was restored");
            Ok(ExitCode::FAILURE)
        }
    }
}

async fn restore(args: &RestoreArgs, tiering: Option<Tiering>) -> Result<()> {
    let repository = args.destination.repository()?;
    let backups = load(&repository, args).await?;
    let listings: Vec<_> = backups.iter().map(|backup| backup.listing().clone()).collect();
    let plan = plan_restore(&listings, args.until)?;
    if !plan.missing.is_empty() && !args.allow_partial {
        let missing = Vec::from_iter(plan.missing.iter().map(ToString::to_string)).join(", ");
        return Err(Error::text(Code::BackupDamaged, format!("the backup lacks {missing}")).hint(
            "restore the rest with --allow-partial, or find a complete backup with `tidemark backup --list` and pass it to --backup",
        ));
    }

    let copier = Copier::new(&repository, &backups, Staging::new(&args.data_dir)?, &plan.files)?;
    let report = if let Some(tiering) = tiering {
        cold::restore(copier, &plan, tiering).await?
    } else {
        copier.copy(&plan.files).await?;
        let report = finish_restore(copier.staging.path(), &plan).await?;
        copier.staging.publish()?;
        report
    };

    print_line(&format!(
        "restored {} with {} as of {} into {}",
        counted(report.databases, "database"),
        counted(report.vgroups, "vgroup"),
        time_text(plan.time_ns),
        args.data_dir.display(),
    ))?;
    for missing in &plan.missing {
        let vgroup = missing.vgroup;
        note(&format!(
            "warning: the backup lacks {missing}, which is offline until DROP VGROUP {vgroup} UNSAFE gives it up"
        ));
    }
    report.notes.iter().try_for_each(|line| print_line(line))
}

/// The backups that the restore may use, oldest first. Only `--until` needs more than one.
async fn load(repository: &Repository, args: &RestoreArgs) -> Result<Vec<Backup>> {
    let ids = match &args.backup {
        Some(name) => repository.ids_up_to(name).await?,
        None => repository.ids().await?,
    };
    let skipped = if args.until.is_some() { 0 } else { ids.len().saturating_sub(1) };
    let mut backups: Vec<Backup> = Vec::new();
    for id in ids.into_iter().skip(skipped) {
        let backup = repository.load(id).await?;
        if backups.last().is_some_and(|last| last.listing().server != backup.listing().server) {
            let detail = format!("it mixes the backups of two servers: path={repository} backup={id}");
            return Err(
                Error::with(Code::BackupDestination, detail).hint("restore one with --backup and no --until")
            );
        }
        backups.push(backup);
    }
    Ok(backups)
}
