//! `tidemark wal`: looking into log segments, also beside a live server.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, Subcommand};
use model::{Code, Error, Precision, Result, TableUid, Zone, format_timestamp, parse_timestamp};
use node::local::data_dir;
use tool_common::{note, output_failed};
use vnode::record::data::DataHeader;
use wal::repair::Repair;
use wal::{Disk, DumpFilter, Dumped, Kind, Record, SegmentReport, SegmentState, StdDisk, Version, WalError};

use crate::replicas::{self, vgroup_of};

/// `tidemark wal`.
#[derive(Debug, Args)]
#[command(after_help = "PATH is a segment file, a WAL directory, a data directory, or a copy of one.\n\
                  verify and dump are safe while the server is running; repair requires it to be stopped.\n\
                  repair does not change a WAL that has replicas on other nodes, because the node rebuilds\n\
                  that WAL from the replicas.\n\
                  See `tidemark manual recovery`.\n\n\
                  Exit status: 0 intact or repaired, 1 damage found.")]
pub struct WalArgs {
    /// What to do
    #[command(subcommand)]
    pub command: WalCommand,
}

/// What to do with logs.
#[derive(Debug, Subcommand)]
pub enum WalCommand {
    /// Check every record and print one line per segment
    #[command(disable_help_flag = true)]
    Verify {
        /// Segment file, WAL directory or data directory
        path: PathBuf,
    },
    /// Print a summary of each record as JSON Lines
    #[command(disable_help_flag = true)]
    Dump {
        /// Segment file, WAL directory or data directory
        path: PathBuf,
        /// Which records
        #[command(flatten)]
        which: Which,
    },
    /// Repair a damaged WAL: keep one contiguous range of intact records and save the rest as FILE.damaged
    #[command(disable_help_flag = true)]
    Repair {
        /// WAL directory or data directory; a segment file selects its whole WAL
        path: PathBuf,
        /// Report what would be discarded without changing anything
        #[arg(long)]
        dry_run: bool,
    },
}

/// Which records to print.
#[derive(Debug, Default, Args)]
pub struct Which {
    /// First version to print
    #[arg(long, value_name = "VERSION")]
    from: Option<u64>,
    /// Last version to print (inclusive)
    #[arg(long, value_name = "VERSION")]
    to: Option<u64>,
    /// Only records of this kind; repeatable
    #[arg(long, value_name = "KIND", value_parser = parse_kind)]
    kind: Vec<Kind>,
    /// Only records with rows of this table (uid from information_schema.ins_tables)
    #[arg(long, value_name = "UID")]
    table: Option<u64>,
    /// Only records received at or after this time (UTC)
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<i64>,
    /// Only records received before this time (UTC)
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<i64>,
}

fn parse_kind(text: &str) -> Result<Kind, String> {
    let named = |kind: &Kind| kind.name() == text;
    let all = || Kind::ALL.map(Kind::name).join(", ");
    Kind::ALL.into_iter().find(named).ok_or_else(|| format!("expected one of {}", all()))
}

fn parse_time(text: &str) -> Result<i64, String> {
    parse_timestamp(text, Precision::Ns, Zone::UTC)
        .ok_or_else(|| "expected a time such as '2026-01-31 12:00:00'".to_owned())
}

impl Which {
    fn filter(&self) -> DumpFilter {
        DumpFilter {
            from: self.from.map(Version),
            to_inclusive: self.to.map(Version),
            kinds: self.kind.clone(),
            since_ns: self.since,
            until_ns: self.until,
        }
    }
}

/// Runs `tidemark wal`.
pub fn run(args: &WalArgs) -> Result<ExitCode> {
    let disk: Arc<dyn Disk> = Arc::new(StdDisk);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let intact = match &args.command {
        WalCommand::Verify { path } => verify(&disk, path, &mut out)?,
        WalCommand::Dump { path, which } => dump(&disk, path, which, &mut out)?,
        WalCommand::Repair { path, dry_run } => repair(&disk, path, *dry_run, &mut out)?,
    };
    out.flush().map_err(output_failed)?;
    Ok(if intact { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn failed(error: WalError) -> Error {
    let code = if error.is_damage() { Code::Damaged } else { Code::Io };
    let cause = std::error::Error::source(&error).map(|cause| format!(" cause={cause}")).unwrap_or_default();
    Error::text(code, format!("{error}{cause}")).caused_by(error)
}

/// Prints a line for each segment; whether all are intact.
fn verify(disk: &Arc<dyn Disk>, path: &Path, out: &mut impl Write) -> Result<bool> {
    let intact = verify_segments(disk, path, out)?;
    intact.ok_or_else(|| Error::text(Code::Io, format!("no WAL segments found: path={}", path.display())))
}

/// As [`verify`]; `None` if there is no segment.
pub(super) fn verify_segments(
    disk: &Arc<dyn Disk>,
    path: &Path,
    out: &mut impl Write,
) -> Result<Option<bool>> {
    let mut reports = wal::verify(disk, path).map_err(failed)?;
    reports.retain(|report| !data_dir::is_scratch(path, &report.file));
    for report in &reports {
        writeln!(out, "{}", line(report)).map_err(output_failed)?;
    }
    // A log that is gone has no segment that could be bad: the catalogue knows of it. One that does not read itself has a
    // segment among those above, or is told here.
    let missing = data_dir::missing(disk, path).unwrap_or_else(|error| vec![error]);
    for error in &missing {
        writeln!(out, "{} {}", path.display(), error.message()).map_err(output_failed)?;
    }
    let is_damaged =
        |state: &SegmentState| state.is_bad() || matches!(state, SegmentState::DamagedTail { .. });
    let is_bad = !missing.is_empty() || reports.iter().any(|report| is_damaged(&report.state));
    Ok((is_bad || !reports.is_empty()).then_some(!is_bad))
}

fn line(report: &SegmentReport) -> String {
    let SegmentReport { file, first, next, records, bytes, state, .. } = report;
    let last = if *records == 0 { "-".to_owned() } else { next.0.saturating_sub(1).to_string() };
    let state = match state {
        SegmentState::Intact => "ok".to_owned(),
        SegmentState::Blank => "ok (empty; the next start removes it)".to_owned(),
        SegmentState::Superseded => "ok (no longer part of the log; the next start removes it)".to_owned(),
        SegmentState::TornTail { bytes } => {
            format!("ok ({bytes} bytes of torn tail after the last record; the next start truncates them)")
        }
        SegmentState::DamagedTail { bytes } => format!(
            "last record is damaged: version={next} is complete and may have been acknowledged; the next start \
             discards {bytes} bytes"
        ),
        SegmentState::Bad(error) => error.to_string(),
        other => format!("{other:?}"),
    };
    let compressed =
        if report.is_compressed { format!(" compressed_bytes={}", report.file_bytes) } else { String::new() };
    format!(
        "{} first={first} last={last} records={records} bytes={bytes}{compressed} {state}",
        file.display()
    )
}

/// Prints a line for each record; whether there was nothing but records.
fn dump(disk: &Arc<dyn Disk>, path: &Path, which: &Which, out: &mut impl Write) -> Result<bool> {
    let mut intact = true;
    for found in wal::dump(disk, path, which.filter()).map_err(failed)? {
        match found {
            Ok(dumped) if which.table.is_some_and(|uid| !has_rows_of(&dumped.record, TableUid(uid))) => {}
            Ok(dumped) => writeln!(out, "{}", json(&dumped)).map_err(output_failed)?,
            Err(error) => {
                intact = false;
                note(&failed(error).to_string());
            }
        }
    }
    Ok(intact)
}

fn json(dumped: &Dumped) -> String {
    let Dumped { file, record } = dumped;
    let name = file.file_name().map(|name| name.to_string_lossy()).unwrap_or_default();
    let vgroup = vgroup_of(file).map_or("null".to_owned(), |vgroup| vgroup.to_string());
    let time = format_timestamp(record.time_ns, Precision::Ns, Zone::UTC);
    let kind = format!("{:?}", record.kind).to_lowercase();
    let [tables, rows, first_row] = contents(record);
    format!(
        "{{\"vgroup\":{vgroup},\"segment\":{},\"version\":{},\"term\":{},\"time\":\"{time}\",\"kind\":\"{kind}\",\
         \"bytes\":{},\"tables\":{tables},\"rows\":{rows},\"first_row\":{first_row}}}",
        text::json::string(&name),
        record.version,
        record.term,
        record.body.len(),
    )
}

fn has_rows_of(record: &Record, table: TableUid) -> bool {
    record.kind == Kind::Data
        && DataHeader::decode(&record.body).is_ok_and(|header| {
            let mut runs = header.blocks.iter().flat_map(|block| &block.runs);
            runs.any(|run| run.table == table)
        })
}

/// Repairs each log; whether all can be used now.
fn repair(disk: &Arc<dyn Disk>, path: &Path, dry_run: bool, out: &mut impl Write) -> Result<bool> {
    let _no_server = data_dir::lock_around(path)?;
    if let Err(error) = data_dir::verify_format(path)
        && error.code() == Code::NewerFormat
    {
        return Err(error);
    }
    let (mut damaged, mut refused) = (false, false);
    let mut dirs = wal::log_dirs(disk, path).map_err(failed)?;
    dirs.retain(|dir| !data_dir::is_scratch(path, dir));
    if dirs.is_empty() {
        return Err(Error::text(Code::Io, format!("no WAL segments found: path={}", path.display())));
    }
    for dir in dirs {
        // The folder of a group holds its log's folder and, beside it, how far its checkpoint reaches.
        let held_below = match dir.parent() {
            Some(group) => raft::floor_next(&**disk, group)?,
            None => Version::ZERO,
        };
        let plan = wal::repair::plan(disk, &dir, held_below).map_err(failed)?;
        damaged |= plan.is_needed();
        if plan.is_needed()
            && let Some(refusal) = replicas::refusal(disk, &dir)?
        {
            writeln!(out, "{} {refusal}", dir.display()).map_err(output_failed)?;
            refused = true;
            continue;
        }
        // What is lost is told before it is done.
        tell(&plan, held_below, dry_run, out).map_err(output_failed)?;
        if plan.is_needed() && dir.parent().is_some_and(|group| group.ends_with("mnode")) {
            writeln!(
                out,
                "{} is the metadata WAL: databases, users, topics and groups created in the discarded \
                 records are lost; the server will not start while a vgroup directory belongs to no \
                 database",
                dir.display()
            )
            .map_err(output_failed)?;
        }
        out.flush().map_err(output_failed)?;
        if plan.is_needed() && !dry_run {
            plan.carry_out(&**disk).map_err(failed)?;
            writeln!(out, "{} repaired", dir.display()).map_err(output_failed)?;
        }
    }
    if refused || (damaged && dry_run) {
        return Ok(false);
    }
    let faults = startup_faults(disk, path)?;
    for fault in &faults {
        writeln!(out, "{} cannot be repaired from the log: {fault}", path.display())
            .map_err(output_failed)?;
    }
    Ok(faults.is_empty())
}

/// What keeps a server or one of its vgroups from starting although the logs are intact. Empty for a copy of logs alone.
fn startup_faults(disk: &Arc<dyn Disk>, path: &Path) -> Result<Vec<Error>> {
    let mut faults = data_dir::missing(disk, path).unwrap_or_else(|error| vec![error]);
    let mnode = path.join("mnode");
    if mnode.exists() {
        faults.extend(data_dir::verify_format(path).err());
        faults.extend(raft::verify_files(&**disk, &mnode).err());
        for vgroup in data_dir::vnode_folders(path)? {
            let dir = path.join("vnode").join(vgroup.to_string());
            faults.extend(
                raft::verify_files(&**disk, &dir).and_then(|()| vnode::check_recoverable(disk, &dir)).err(),
            );
        }
    }
    Ok(faults)
}

fn tell(plan: &Repair, held_below: Version, dry_run: bool, out: &mut impl Write) -> io::Result<()> {
    let dir = plan.dir.display();
    if !plan.is_needed() {
        return writeln!(out, "{dir} ok");
    }
    let versions = |from: Version, to: Version| {
        let (first, last) = wal::repair::ends(from, to);
        format!("first={first} last={last}")
    };
    let verb = if dry_run { "would give up" } else { "gives up" };
    for part in &plan.given_up {
        let aside = part.aside.as_ref().map_or("-".into(), |aside| aside.display().to_string());
        let (file, versions) = (part.file.display(), versions(part.from, part.to));
        writeln!(out, "{file} {verb} {versions} bytes={} kept_as={aside} because: {}", part.bytes, part.why)?;
    }
    let kept = versions(plan.first, plan.next);
    writeln!(out, "{dir} keeps {kept} next={}", plan.next)?;
    if held_below > plan.next {
        writeln!(out, "{dir} the checkpoint is ahead of the log: the log will resume at {held_below}")?;
    }
    if plan.first > held_below && plan.first < plan.next && held_below > Version::ZERO {
        let lost = versions(held_below, plan.first);
        writeln!(out, "{dir} neither the checkpoint nor the log holds {lost}")?;
    }
    Ok(())
}

/// Tables, rows and first row number of a Data record; null where its body does not read.
fn contents(record: &Record) -> [String; 3] {
    if record.kind != Kind::Data {
        return ["0", "0", "null"].map(String::from);
    }
    match DataHeader::decode(&record.body) {
        Ok(header) => {
            let runs = header.blocks.iter().flat_map(|block| &block.runs);
            let tables: std::collections::BTreeSet<_> = runs.map(|run| run.table).collect();
            let first_row = header.first_row.map_or_else(|| "null".to_owned(), |row| row.to_string());
            [tables.len().to_string(), header.rows().to_string(), first_row]
        }
        Err(_) => ["null"; 3].map(String::from),
    }
}

#[cfg(test)]
mod tests {
    use wal::{NewRecord, Options, Version, Wal};

    use super::*;

    fn log(dir: &Path) {
        let (log, _) = Wal::open(Arc::new(StdDisk), dir, Options::default(), 0).unwrap();
        let record = |body: &'static str| NewRecord {
            term: 3,
            time_ns: 1_000,
            kind: Kind::Noop,
            flags: 0,
            body: body.into(),
            schemas: vec![],
        };
        log.append(Version(5), &[record("one"), record("two")], 0).unwrap();
        log.sync().unwrap();
    }

    /// Changes a byte of the first record's body: the file and what is in it now.
    fn damage(disk: &Arc<dyn Disk>, dir: &Path) -> (std::path::PathBuf, Vec<u8>) {
        let file = wal::verify(disk, dir).unwrap().remove(0).file;
        let mut bytes = std::fs::read(&file).unwrap();
        let at = bytes.windows(3).position(|w| w == b"one").unwrap();
        bytes[at] ^= 1;
        std::fs::write(&file, &bytes).unwrap();
        (file, bytes)
    }

    #[test]
    fn an_intact_log_verifies_and_dumps() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("vnode").join("7").join("wal");
        log(&path);
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let mut out = Vec::new();
        assert!(verify(&disk, dir.path(), &mut out).unwrap());
        let text = String::from_utf8(out).unwrap();
        assert!(text.contains("first=5 last=6 records=2") && text.trim_end().ends_with("ok"), "{text}");
        let mut out = Vec::new();
        assert!(dump(&disk, dir.path(), &Which::default(), &mut out).unwrap());
        let text = String::from_utf8(out).unwrap();
        let lines: Vec<serde_json::Value> = text.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
        assert_eq!(lines.len(), 2);
        assert_eq!(
            (&lines[1]["vgroup"], &lines[1]["version"], &lines[1]["term"]),
            (&7.into(), &6.into(), &3.into())
        );
        assert_eq!((&lines[1]["kind"], &lines[1]["bytes"]), (&"noop".into(), &3.into()));
        assert_eq!(lines[1].get("first_row"), Some(&serde_json::Value::Null));
        assert_eq!(lines[1]["time"], "1970-01-01T00:00:00.000001000Z");
    }

    #[test]
    fn an_intact_segment_file_verifies_and_needs_no_repair() {
        let dir = tempfile::tempdir().unwrap();
        log(dir.path());
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let file = wal::verify(&disk, dir.path()).unwrap().remove(0).file;
        let mut out = Vec::new();
        let is_intact = verify(&disk, &file, &mut out).unwrap();
        let is_usable = repair(&disk, &file, false, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert!(is_intact && is_usable, "{text}");
        assert!(text.lines().all(|line| line.ends_with(" ok")), "{text}");
    }

    #[test]
    fn damage_is_named_with_its_place() {
        let dir = tempfile::tempdir().unwrap();
        log(dir.path());
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let (file, _) = damage(&disk, dir.path());
        let mut out = Vec::new();
        assert!(!verify(&disk, &file, &mut out).unwrap());
        let text = String::from_utf8(out).unwrap();
        assert!(text.contains("offset=") && text.contains("version=5"), "{text}");
    }

    #[test]
    fn a_damaged_last_record_is_not_called_torn() {
        let dir = tempfile::tempdir().unwrap();
        log(dir.path());
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let file = wal::verify(&disk, dir.path()).unwrap().remove(0).file;
        let mut bytes = std::fs::read(&file).unwrap();
        let at = bytes.windows(3).rposition(|w| w == b"two").unwrap();
        bytes[at] ^= 1;
        std::fs::write(&file, &bytes).unwrap();
        let mut out = Vec::new();
        assert!(!verify(&disk, &file, &mut out).unwrap());
        let text = String::from_utf8(out).unwrap();
        assert!(text.contains("last record is damaged: version=6"), "{text}");
    }

    #[test]
    fn a_folder_without_logs_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        assert_eq!(verify(&disk, dir.path(), &mut Vec::new()).unwrap_err().code(), Code::Io);
    }

    #[test]
    fn a_dump_takes_a_range_and_a_kind() {
        let dir = tempfile::tempdir().unwrap();
        log(dir.path());
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let lines = |which: Which| {
            let mut out = Vec::new();
            assert!(dump(&disk, dir.path(), &which, &mut out).unwrap());
            String::from_utf8(out).unwrap().lines().count()
        };
        assert_eq!(lines(Which { from: Some(6), ..Which::default() }), 1);
        assert_eq!(lines(Which { kind: vec![parse_kind("noop").unwrap()], ..Which::default() }), 2);
        assert_eq!(lines(Which { since: parse_time("1970-01-02 00:00:00").ok(), ..Which::default() }), 0);
        assert_eq!(lines(Which { table: Some(1), ..Which::default() }), 0);
        assert!(parse_kind("rows").is_err() && parse_time("noon").is_err());
    }

    #[test]
    fn repair_tells_what_is_lost_and_the_log_opens() {
        let dir = tempfile::tempdir().unwrap();
        log(dir.path());
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let (file, bytes) = damage(&disk, dir.path());
        let run = |dry_run| {
            let mut out = Vec::new();
            let usable = repair(&disk, dir.path(), dry_run, &mut out).unwrap();
            (usable, String::from_utf8(out).unwrap())
        };
        let (usable, told) = run(true);
        assert!(!usable && told.contains("would give up first=5 last=6"), "{told}");
        assert_eq!(std::fs::read(&file).unwrap(), bytes);
        let (usable, told) = run(false);
        assert!(usable && told.contains("next=5") && told.contains(".damaged"), "{told}");
        assert!(verify(&disk, dir.path(), &mut Vec::new()).unwrap());
        assert_eq!(
            Wal::open(Arc::new(StdDisk), dir.path(), Options::default(), 0).unwrap().1.next,
            Version(5)
        );
        assert!(run(false).1.ends_with(" ok\n"));
    }

    #[test]
    fn repair_keeps_off_a_directory_that_a_server_has() {
        let dir = tempfile::tempdir().unwrap();
        let server = data_dir::DataDir::open(dir.path()).unwrap();
        let path = dir.path().join("vnode").join("7").join("wal");
        log(&path);
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let refused = repair(&disk, &path, false, &mut Vec::new()).unwrap_err();
        assert_eq!(refused.code(), Code::DataDirLocked);
        std::fs::remove_file(dir.path().join("LOCK")).unwrap();
        let refused = repair(&disk, &path, false, &mut Vec::new()).unwrap_err();
        assert_eq!(refused.code(), Code::DataDirLocked, "with its lock file gone, too");
        drop(server);
        assert!(repair(&disk, &path, false, &mut Vec::new()).unwrap());
    }
}
