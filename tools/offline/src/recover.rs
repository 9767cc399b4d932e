//! `tidemark recover`: creates a data directory from the surviving nodes of a cluster.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use backup::Staging;
use clap::Args;
use model::{Code, Error, Result};
use node::recover::{Replica, RescuedVgroup, Survey};
use tool_admin::backup::{counted, time_text};
use tool_common::print::print_line;

/// `tidemark recover`.
#[derive(Debug, Args)]
#[command(
    after_help = "Use it only if the lost nodes cannot come back: acknowledged changes may be missing.\n\
                  Stop all nodes first. Their directories are left unchanged. See `tidemark manual disaster-recovery`."
)]
pub struct RecoverArgs {
    /// Data directories of all surviving nodes
    #[arg(value_name = "SURVIVOR", required = true)]
    survivors: Vec<PathBuf>,
    /// Data directory to create; it must be missing or empty
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    data_dir: Option<PathBuf>,
    /// Only print what would be recovered and what may be missing
    #[arg(long)]
    dry_run: bool,
    /// Recover a vgroup even if it has damaged data files; queries of their time ranges fail
    #[arg(long)]
    keep_damaged_files: bool,
}

/// Runs `tidemark recover`.
pub fn run(args: &RecoverArgs) -> Result<ExitCode> {
    check_paths(&args.survivors, args.data_dir.as_deref())?;
    let survey = Survey::of(&args.survivors, args.keep_damaged_files)?;
    describe(&survey).iter().try_for_each(|line| print_line(line))?;
    let Some(target) = args.data_dir.as_ref().filter(|_| !args.dry_run) else {
        return print_line("dry run: nothing was recovered").map(|()| ExitCode::SUCCESS);
    };
    let staging = Staging::new(target)?;
    let report = survey.recover(staging.path())?;
    staging.publish()?;
    print_line(&format!(
        "recovered {} with {} into {}",
        counted(report.databases, "database"),
        counted(report.vgroups, "vgroup"),
        target.display(),
    ))?;
    report.notes.iter().try_for_each(|line| print_line(line))?;
    print_line("the old nodes must not run again: their cluster would take writes that this one never sees")?;
    Ok(ExitCode::SUCCESS)
}

/// Refuses a survivor that is missing or given twice, and a target that would be deleted together with a survivor.
fn check_paths(survivors: &[PathBuf], target: Option<&Path>) -> Result<()> {
    let refused = |problem: &str, path: &Path, hint: &str| {
        Error::text(Code::InvalidParameters, format!("{problem}: path={}", path.display())).hint(hint)
    };
    let target = target.and_then(|target| std::path::absolute(target).ok());
    let around_target =
        target.as_deref().and_then(|path| path.ancestors().find_map(|dir| dir.canonicalize().ok()));
    let mut seen = BTreeSet::new();
    for survivor in survivors {
        let real = survivor.canonicalize().map_err(|cause| {
            Error::text(
                Code::Io,
                format!("cannot open the directory: path={} cause={cause}", survivor.display()),
            )
            .hint("give the data directories of the surviving nodes")
        })?;
        if around_target.as_ref().is_some_and(|dir| dir.starts_with(&real)) {
            return Err(refused(
                "--data-dir is inside a survivor",
                survivor,
                "choose a directory outside it",
            ));
        }
        if !seen.insert(real) {
            return Err(refused("the directory is given twice", survivor, "give each survivor once"));
        }
    }
    Ok(())
}

/// What is there and what may be missing, one line each.
fn describe(survey: &Survey) -> Vec<String> {
    let mut lines = vec![format!("metadata: {}", position(&survey.mnode))];
    for (vgroup, found) in &survey.vgroups {
        lines.push(format!("vgroup {vgroup} of database {}: {}", found.database, position(&found.replica)));
    }
    for (vgroup, RescuedVgroup { database, ancestor, replica }) in &survey.rescued {
        lines.push(format!(
            "vgroup {vgroup} of database {database}: SPLIT AGAIN from vgroup {ancestor}, without its changes since the split; {}",
            position(replica)
        ));
    }
    for lost in &survey.lost {
        let effect = match lost.replacement {
            Some(new) => {
                format!("its tables, rows and offsets are missing, and the empty vgroup {new} replaces it")
            }
            None => "it was split, so only its unread messages and offsets are missing".to_owned(),
        };
        lines.push(format!("vgroup {} of database {}: NO REPLICA; {effect}", lost.vgroup, lost.database));
    }
    for (vgroup, replica) in &survey.unused {
        lines.push(format!("vgroup {vgroup}: LEFT OUT, because no database has it; {}", position(replica)));
    }
    for (vgroup, file) in &survey.damaged_files {
        let name = file.file_name().unwrap_or_default().display();
        lines.push(format!(
            "vgroup {vgroup}: DAMAGED FILE {}; to give up its rows, run on the new server: \
             DROP DAMAGED FILE '{name}' ON VGROUP {vgroup}",
            file.display()
        ));
    }
    if survey.has_remote_files {
        lines.push(
            "some data files are in a cold store, and only their stubs were checked: give the new server the same \
             [tiering], and run SCRUB to check their objects"
                .to_owned(),
        );
        lines.push(
            "the new server never deletes those objects, but the old cluster would: do not start its nodes again"
                .to_owned(),
        );
    }
    lines.push("writes, deletes, schema changes and grants after these versions may be missing".to_owned());
    for (group, topics) in &survey.groups {
        lines.push(format!(
            "consumer group {group} on {}: offsets committed after these versions may be missing, so messages can repeat",
            topics.join(", ")
        ));
    }
    lines
}

fn position(Replica { data_dir, last }: &Replica) -> String {
    let dir = data_dir.display();
    match last {
        Some(last) if last.time_ns > 0 => {
            format!("last version {} at {} in {dir}", last.version, time_text(last.time_ns))
        }
        // The first records of a group have no time.
        Some(last) => format!("last version {} in {dir}", last.version),
        None => format!("no record in {dir}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn survivors_must_exist_once_and_not_contain_the_target() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("a")).unwrap();
        let check = |survivors: &[&str], target: &str| {
            let survivors = Vec::from_iter(survivors.iter().map(|name| root.path().join(name)));
            check_paths(&survivors, Some(&root.path().join(target))).map_err(|error| error.code())
        };
        assert_eq!(check(&["a"], "ab/new"), Ok(()));
        assert_eq!(check(&["missing"], "new"), Err(Code::Io));
        assert_eq!(check(&["a", "a/../a"], "new"), Err(Code::InvalidParameters));
        assert_eq!(check(&["a"], "a/b/new"), Err(Code::InvalidParameters));
    }
}
