//! Turns the logs that backups hold of a group into the log of a group with one voter. Everything here blocks.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use model::{Code, DnodeId, Error, Precision, Result, Zone, format_timestamp};
use wal::{ClockStep, Disk, Kind, LastRecord, NewRecord, Version, Wal};

use crate::checkpoint::{Checkpoint, LogPosition};
use crate::error::of_wal;
use crate::format;
use crate::state_files::{self, WAL_DIR};
use crate::types::{NOBODY, StoredMembership, Vote, log_id, membership_of};

/// What a group is restored from.
#[derive(Clone, Debug)]
pub struct RestoreSource {
    /// The group's directory, with the checkpoint and the log of one backup. Either may be missing.
    pub dir: PathBuf,
    /// Logs of later backups, oldest first. Each overlaps or continues the one before, and may be of another replica.
    pub later_logs: Vec<PathBuf>,
    /// Where the log is cut, if it is.
    pub until: Option<Until>,
    /// The time of the restore.
    pub now_ns: i64,
}

/// The point in time of a restore.
#[derive(Clone, Copy, Debug)]
pub struct Until {
    /// Records that were received after this time are left out.
    pub time_ns: i64,
    /// When the last of the logs had been backed up, at the latest.
    pub backed_up_ns: i64,
    /// Whether one of the logs is of a release in which record times never fell.
    pub may_repeat_times: bool,
}

impl RestoreSource {
    /// The places in the logs where the clock was set back. Call it before [`RestoredLog::open`], which cuts them.
    ///
    /// # Errors
    /// I/O errors; [`Code::Damaged`].
    pub fn clock_steps(&self, disk: &Arc<dyn Disk>) -> Result<Vec<ClockStep>> {
        let mut steps = Vec::new();
        for dir in std::iter::once(&self.dir.join(WAL_DIR)).chain(&self.later_logs) {
            steps.extend(self.open_log(disk, dir)?.handle().clock_steps());
        }
        Ok(steps)
    }

    fn open_log(&self, disk: &Arc<dyn Disk>, dir: &Path) -> Result<Wal> {
        // Segments end where those of the later logs do, because each holds the schemas of its records.
        let options = wal::Options { segment_bytes_max: u64::MAX, roll_period_ns: 0, ..Default::default() };
        Wal::open(Arc::clone(disk), dir, options, self.now_ns).map(|(wal, _)| wal).map_err(of_wal)
    }
}

/// The log of a group that is being restored.
#[derive(Debug)]
pub struct RestoredLog {
    wal: Wal,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    now_ns: i64,
    /// The term of the records that the restore adds.
    term: u64,
}

impl RestoredLog {
    /// Joins the logs and cuts the result at `source.until`. The records in `checkpoint` are never cut.
    ///
    /// # Errors
    /// I/O errors; [`Code::Damaged`] if a log is damaged or does not continue the one before;
    /// [`Code::ClockUncertain`] if a wrong clock makes the place of the cut uncertain.
    pub fn open(
        disk: &Arc<dyn Disk>,
        source: &RestoreSource,
        checkpoint: Option<&Checkpoint>,
    ) -> Result<Self> {
        let RestoreSource { dir, later_logs, until, now_ns } = source;
        let wal = source.open_log(disk, &dir.join(WAL_DIR))?;
        let mut steps = wal.handle().clock_steps();
        for path in later_logs {
            let later = source.open_log(disk, path)?;
            check_continues(&wal, &later, path)?;
            steps.extend(later.handle().clock_steps());
            wal.extend_from(&later, *now_ns).map_err(of_wal)?;
        }
        let term = wal.last().map_or(0, |last| last.term).saturating_add(1);
        if let Some(until) = until {
            let first_late = first_late(&wal, &steps, until)?;
            // Version 0 names the first members.
            let kept = checkpoint.and_then(|checkpoint| checkpoint.applied).map(|applied| applied.version);
            wal.cut_from(first_late.max(kept.unwrap_or_default().next()), *now_ns).map_err(of_wal)?;
        }
        Ok(Self { wal, disk: Arc::clone(disk), dir: dir.clone(), now_ns: *now_ns, term })
    }

    /// The version after the last record.
    #[must_use]
    pub fn next_version(&self) -> Version {
        self.wal.next_version()
    }

    /// The term of the records that the restore adds.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// Passes each record after `checkpoint` to `apply`.
    ///
    /// # Errors
    /// Those of `apply` and of reading the log.
    pub fn replay(
        &self,
        checkpoint: Option<&Checkpoint>,
        mut apply: impl FnMut(&wal::Record) -> Result<()>,
    ) -> Result<()> {
        let applied = checkpoint.and_then(|checkpoint| checkpoint.applied);
        let from = applied.map_or(Version::ZERO, |applied| applied.version.next());
        if !(self.wal.first_version()..=self.next_version()).contains(&from) {
            let path = self.dir.display();
            return Err(Error::with(Code::Damaged, format!("the log lacks version={from} path={path}")));
        }
        let mut reader = self.wal.reader(from).unmapped();
        while let Some(record) = reader.next().map_err(of_wal)? {
            apply(&record)?;
        }
        Ok(())
    }

    /// Fills the versions below `next` with [padding](Wal::pad), so that they are not used again. Its first record has
    /// the body `note`.
    ///
    /// # Errors
    /// I/O errors.
    pub fn pad_to(&self, next: Version, note: Bytes) -> Result<()> {
        self.wal.pad_to(next, self.term, note, self.now_ns).map_err(of_wal)
    }

    /// Appends a record.
    ///
    /// # Errors
    /// I/O errors.
    pub fn append(&self, kind: Kind, body: Bytes) -> Result<LastRecord> {
        let (version, term) = (self.next_version(), self.term);
        let time_ns = self.wal.last().map_or(self.now_ns, |last| last.time_ns.max(self.now_ns));
        let record = NewRecord { term, time_ns, kind, flags: 0, body, schemas: Vec::new() };
        self.wal.append(version, &[record], self.now_ns).map_err(of_wal)?;
        Ok(LastRecord { version, term, time_ns })
    }

    /// Makes dnode 1 the only member, and the log durable. The caller must store a checkpoint at the returned position.
    ///
    /// # Errors
    /// I/O errors.
    pub fn finish(self) -> Result<Checkpoint> {
        let members = membership_of([u64::from(DnodeId::FIRST.0)]);
        let body = format::encode_membership(&members)?.into();
        let LastRecord { version, term, .. } = self.append(Kind::Membership, body)?;
        self.wal.release_versions().and_then(|()| self.wal.roll(self.now_ns)).map_err(of_wal)?;
        let id = log_id(version, term);
        state_files::write_floor(&*self.disk, &self.dir, &id)?;
        state_files::write_vote(&*self.disk, &self.dir, &Vote::new(term, NOBODY))?;
        let membership = format::encode_stored_membership(&StoredMembership::new(Some(id), members))?;
        Ok(Checkpoint { applied: Some(LogPosition { version, term }), membership })
    }
}

/// The first version that was received after `until`.
fn first_late(wal: &Wal, steps: &[ClockStep], until: &Until) -> Result<Version> {
    let log = wal.handle();
    let cut = log.cut_at_time(until.time_ns.saturating_add(1)).map_err(of_wal)?;
    let mut uncertain_times = cut.uncertain_times(steps, until.backed_up_ns);
    if uncertain_times.is_none() && until.may_repeat_times {
        uncertain_times = log.uncertain_repeated_times(&cut).map_err(of_wal)?;
    }
    let Some(times) = uncertain_times else { return Ok(cut.version) };
    let text = |time_ns: i64| format_timestamp(time_ns, Precision::Ns, Zone::Fixed(0));
    let (first, last) = (text((*times.start()).max(0)), text((*times.end()).min(until.backed_up_ns)));
    let reason =
        format!("the server's clock was wrong, so receive times between {first} and {last} are uncertain");
    Err(Error::text(Code::ClockUncertain, reason))
}

/// Two logs of one group that agree on a record agree on all records before it.
fn check_continues(wal: &Wal, later: &Wal, path: &Path) -> Result<()> {
    let continues = match wal.last() {
        None => later.first_version() == wal.next_version(),
        Some(last) if later.first_version() > wal.next_version() || later.next_version() <= last.version => {
            false
        }
        Some(last) => {
            let same = later.handle().identity(last.version).map_err(of_wal)?;
            // A forked log does not know the time of the record before its first.
            same.is_some_and(|same| same.term == last.term)
        }
    };
    if continues {
        return Ok(());
    }
    let text = format!(
        "the WAL of a later backup does not continue an earlier one: version={} path={}",
        wal.next_version(),
        path.display()
    );
    Err(Error::text(Code::Damaged, text)
        .hint("the server lost records between the two backups: restore without --until"))
}
