//! `tidemark verify`: everything below a data directory against its checksums, also beside a live server.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use model::{Code, Error, Result};
use node::local::data_dir::verify_format;
use tool_common::output_failed;
use vnode::FileReport;
use wal::{Disk, StdDisk};

use crate::wal::verify_segments;

/// `tidemark verify`.
#[derive(Debug, Args)]
#[command(after_help = "PATH is a data directory, a vgroup directory, or a copy of either.\n\
                  Prints one line per WAL segment and data file, and one for any other damaged file.\n\
                  For a data file that was moved to the cold store, only its local stub file is checked.\n\n\
                  Exit status: 0 intact, 1 damage found.")]
pub struct VerifyArgs {
    /// Data directory or vgroup directory
    pub path: PathBuf,
}

/// Runs `tidemark verify`.
pub fn run(args: &VerifyArgs) -> Result<ExitCode> {
    let disk: Arc<dyn Disk> = Arc::new(StdDisk);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let intact = verify(&disk, &args.path, &mut out)?;
    out.flush().map_err(output_failed)?;
    Ok(if intact { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn verify(disk: &Arc<dyn Disk>, path: &Path, out: &mut impl Write) -> Result<bool> {
    if path.is_file() {
        return Err(not_a_data_dir(path).hint("use `tidemark wal verify` for a WAL segment"));
    }
    let segments = verify_segments(disk, path, out)?;
    let mut intact = segments.unwrap_or(true);
    let mut small = |checked: Result<()>| -> Result<()> {
        if let Err(error) = checked {
            writeln!(out, "{error}").map_err(output_failed)?;
            intact = false;
        }
        Ok(())
    };
    small(verify_format(path))?;
    let shards = shards(disk, path)?;
    for dir in [&path.join("mnode")].into_iter().chain(&shards) {
        small(raft::verify_files(&**disk, dir))?;
    }
    let mut stubs = 0_usize;
    for dir in shards {
        let reports = match vnode::verify_files(disk, &dir) {
            Ok(reports) => reports,
            Err(error) => {
                writeln!(out, "{} {error}", dir.display()).map_err(output_failed)?;
                intact = false;
                continue;
            }
        };
        for report in &reports {
            intact &= report.fault.is_none();
            stubs += usize::from(report.meta.remote.is_some());
            writeln!(out, "{}", line(report)).map_err(output_failed)?;
        }
    }
    if stubs > 0 {
        let note = "only the stubs of files in the cold store were checked";
        writeln!(out, "{note}: files={stubs}; SCRUB WITH OBJECTS checks their objects")
            .map_err(output_failed)?;
    }
    if segments.is_none() {
        return Err(not_a_data_dir(path));
    }
    Ok(intact)
}

fn not_a_data_dir(path: &Path) -> Error {
    Error::text(Code::Io, format!("not a data directory: path={}", path.display()))
}

/// Folders of vgroups: those of a data directory, or the path itself.
fn shards(disk: &Arc<dyn Disk>, path: &Path) -> Result<Vec<PathBuf>> {
    let parent = path.join("vnode");
    let entries = match disk.list(&parent) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(vec![path.to_path_buf()]),
        Err(e) => {
            return Err(Error::text(Code::Io, format!("cannot list {}: {e}", parent.display())).caused_by(e));
        }
    };
    let mut found: Vec<_> =
        entries.iter().filter(|entry| entry.is_dir).map(|entry| parent.join(&entry.name)).collect();
    found.sort();
    Ok(found)
}

fn line(report: &FileReport) -> String {
    let FileReport { file, meta, fault } = report;
    let state = fault.as_ref().map_or_else(|| "ok".to_owned(), |fault| fault.message().to_owned());
    let object = meta.remote.map(|remote| format!(" object={}", remote.object)).unwrap_or_default();
    format!(
        "{} rows={} tables={} bytes={}{object} {state}",
        file.display(),
        meta.rows,
        meta.tables,
        meta.bytes
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_refused_without_a_report_of_damage() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let mut out = Vec::new();
        let error = verify(&disk, file.path(), &mut out).unwrap_err();
        assert!(error.help().contains("tidemark wal verify"), "{error}");
        assert!(out.is_empty());
    }
}
