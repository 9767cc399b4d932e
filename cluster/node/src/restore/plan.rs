//! Decides which files of which backups a restore needs. Pure functions.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use model::backup::{Listing, MNODE_GROUP, Missing, directory_of};
use model::cold::ColdCollect as _;
use model::{ClockHistory, Code, Error, Result, Version};
use raft::Until;
use routing::DATA_FORMAT;

use super::clocks::{self, time_text};
use super::coverage::{self, Chain};

/// Holds the WALs of later backups until they are joined.
pub(super) const LATER_LOGS_DIR: &str = "tmp";
/// Holds the data files in the directory of a vgroup.
pub(super) const DATA_DIR: &str = "data";
/// An error names only this many of the newest ranges.
const RANGES_SHOWN_MAX: usize = 10;
/// The snapshots of a backup are taken within this long after its time.
const CAPTURE_NS_MAX: i64 = 300_000_000_000;

/// What to copy into the staged directory before [`finish_restore`](super::finish_restore).
#[derive(Clone, Debug)]
pub struct RestorePlan {
    /// The files to copy.
    pub files: Vec<PlannedFile>,
    /// The time that is restored, in nanoseconds since the epoch.
    pub time_ns: i64,
    /// The vgroups that the backup of that time lacks. They are offline in the restored server.
    pub missing: Vec<Missing>,
    pub(super) until_ns: Option<i64>,
    /// Every group that may have existed at that time. The restored metadata decides.
    pub(super) groups: BTreeMap<u32, PlannedGroup>,
    /// Names the times that the backups cover.
    pub(super) covered: String,
    /// Set if a clock may have been wrong at that time.
    pub(super) clock_warning: Option<String>,
    pub(super) clock_history: ClockHistory,
    /// The original's time zone, if it is known and not UTC.
    pub(super) zone: Option<String>,
}

/// One file to copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedFile {
    /// An index into the listings.
    pub backup: usize,
    /// An index into that listing's files.
    pub file: usize,
    /// A path inside the staged directory.
    pub path: PathBuf,
}

impl PlannedFile {
    /// Whether it is a data file of a vgroup, and not a checkpoint or a part of a WAL.
    #[must_use]
    pub fn is_data(&self) -> bool {
        self.path.parent().is_some_and(|dir| dir.ends_with(DATA_DIR))
    }
}

#[derive(Clone, Debug)]
pub(super) struct PlannedGroup {
    /// The restored time, or the time at which the data files were backed up if that was later.
    pub files_ns: i64,
    pub later_logs: Vec<PathBuf>,
    pub until: Option<Until>,
    /// The highest version that any backup shows to be used, plus one.
    pub used_next: Version,
    /// KEEP when the data files were backed up, if that was after the restored time.
    pub later_keep_minutes: Option<u64>,
}

/// Plans the restore of the last of `listings`, or of the state at `until_ns`. `listings` are one server's, oldest first.
///
/// # Errors
/// [`Code::TimeNotCovered`]; [`Code::NewerFormat`] for a backup of a later release; [`Code::Damaged`] for an invalid
/// listing.
pub fn plan_restore(listings: &[Listing], until_ns: Option<i64>) -> Result<RestorePlan> {
    let newest = listings.last().ok_or_else(|| Error::with(Code::InvalidParameters, "there is no backup"))?;
    let time_ns = until_ns.unwrap_or(newest.taken_ns);
    let covered = if until_ns.is_some() { describe_ranges(listings) } else { String::new() };
    let mut plan = RestorePlan {
        files: Vec::new(),
        time_ns,
        missing: Vec::new(),
        until_ns,
        groups: BTreeMap::new(),
        covered,
        clock_warning: until_ns.and_then(|time_ns| clocks::warning(newest, time_ns)),
        clock_history: clocks::restored_history(newest),
        zone: None,
    };
    let chains = match until_ns {
        Some(_) => chains_at(listings, &plan)?,
        None => newest.groups.iter().map(|group| (group.id, whole(listings.len() - 1))).cold_collect(),
    };
    if !chains.contains_key(&MNODE_GROUP) {
        return Err(Error::with(Code::Damaged, "the backup has no metadata"));
    }
    let last = until_ns.map_or(Some(newest), |time_ns| listings.get(backup_of(listings, time_ns)));
    plan.zone = last.and_then(|listing| listing.zone.clone()).filter(|zone| zone != "UTC");
    let missing = last.into_iter().flat_map(|listing| &listing.missing);
    plan.missing = missing.filter(|missing| !chains.contains_key(&missing.vgroup)).cloned().collect();
    for (id, chain) in chains {
        plan.add(listings, id, &chain)?;
    }
    Ok(plan)
}

fn whole(backup: usize) -> Chain {
    Chain { checkpoint: Some(backup), logs: vec![backup] }
}

/// The backup that a time belongs to. Not the first one with a later time, which a clock that was ahead may have given to it.
fn backup_of(listings: &[Listing], time_ns: i64) -> usize {
    listings.iter().rposition(|listing| listing.taken_ns < time_ns).map_or(0, |before| before + 1)
}

fn chains_at(listings: &[Listing], plan: &RestorePlan) -> Result<BTreeMap<u32, Chain>> {
    let time_ns = plan.time_ns;
    let last = backup_of(listings, time_ns);
    let refusal = clocks::refusal(listings.get(last..).unwrap_or_default(), time_ns);
    let listings = listings.get(..=last).unwrap_or_default();
    let Some((listing, earlier)) = listings.split_last() else {
        return Err(plan.not_covered("it is after the last backup"));
    };
    if listing.group(MNODE_GROUP).is_some_and(|mnode| time_ns < mnode.created_ns) {
        return Err(plan.not_covered("it is before the server was created or restored"));
    }
    if let Some(reason) = refusal {
        return Err(plan.uncertain(&reason));
    }
    let mut chains = BTreeMap::new();
    for group in &listing.groups {
        match coverage::chain(listings, group.id, time_ns) {
            Some(chain) => drop(chains.insert(group.id, chain)),
            None if time_ns < group.created_ns => {}
            None => {
                let path = directory_of(group.id);
                let is_new = earlier.iter().all(|before| before.group(group.id).is_none());
                let reason = if is_new {
                    format!(
                        "the first backup of {path} reaches back only to a flush after that time, \
                         because a split created it or its first WAL records were deleted"
                    )
                } else {
                    format!("no backup has the WAL of {path} for that time")
                };
                return Err(plan.not_covered(&reason));
            }
        }
    }
    // A vgroup that was split takes no writes, so an earlier copy is complete.
    for group in earlier.last().iter().flat_map(|before| &before.groups).filter(|group| group.is_retired) {
        chains.entry(group.id).or_insert_with(|| whole(earlier.len() - 1));
    }
    Ok(chains)
}

impl RestorePlan {
    fn add(&mut self, listings: &[Listing], id: u32, chain: &Chain) -> Result<()> {
        let dir = PathBuf::from(directory_of(id));
        let log = dir.join("wal");
        if let Some(backup) = chain.checkpoint {
            self.add_files(listings, backup, &dir, &dir, |path| !path.starts_with(&log))?;
        }
        let mut later_logs = Vec::new();
        for (index, backup) in chain.logs.iter().enumerate() {
            let later = Path::new(LATER_LOGS_DIR).join(format!("{id}-{index}"));
            self.add_files(listings, *backup, &log, if index == 0 { &log } else { &later }, |_| true)?;
            later_logs.extend((index > 0).then_some(later));
        }
        let used = listings.iter().filter_map(|listing| listing.group(id)).map(|group| group.next_version);
        let base = chain.checkpoint.and_then(|backup| listings.get(backup));
        let later = base.filter(|base| base.taken_ns > self.time_ns).and_then(|base| base.group(id));
        let logs = || chain.logs.iter().filter_map(|backup| listings.get(*backup));
        let until = self.until_ns.map(|time_ns| Until {
            time_ns,
            backed_up_ns: logs()
                .next_back()
                .map_or(time_ns, |last| last.taken_ns.max(time_ns))
                .saturating_add(CAPTURE_NS_MAX),
            may_repeat_times: logs().any(|listing| clocks::may_repeat_times(listing, time_ns)),
        });
        let group = PlannedGroup {
            files_ns: base.map_or(self.time_ns, |base| base.taken_ns.max(self.time_ns)),
            later_logs,
            until,
            used_next: Version(used.max().unwrap_or(0)),
            later_keep_minutes: later.map(|group| group.keep_minutes),
        };
        self.groups.insert(id, group);
        Ok(())
    }

    /// Plans to copy the wanted files below `from` to the same place below `to`.
    fn add_files(
        &mut self,
        listings: &[Listing],
        backup: usize,
        from: &Path,
        to: &Path,
        is_wanted: impl Fn(&Path) -> bool,
    ) -> Result<()> {
        let Some(listing) = listings.get(backup) else { return Ok(()) };
        check_format(listing)?;
        let prefix = format!("{}/", from.display());
        for (file, listed) in listing.files.iter().enumerate() {
            let Some(rest) = listed.path.strip_prefix(&prefix) else { continue };
            if rest.is_empty()
                || !Path::new(rest).components().all(|part| matches!(part, Component::Normal(_)))
            {
                return Err(Error::with(
                    Code::Damaged,
                    format!("the backup lists an invalid path={:?}", listed.path),
                ));
            }
            if is_wanted(Path::new(&listed.path)) {
                self.files.push(PlannedFile { backup, file, path: to.join(rest) });
            }
        }
        Ok(())
    }

    /// Turns a group's [`Code::ClockUncertain`] into the refusal of this restore. Other errors are returned unchanged.
    pub(super) fn explain(&self, id: u32, error: Error) -> Error {
        if error.code() != Code::ClockUncertain {
            return error;
        }
        self.uncertain(&format!("{} in {}", error.message(), directory_of(id)))
    }

    fn uncertain(&self, reason: &str) -> Error {
        let text = format!("cannot restore to {}: {reason}", time_text(self.time_ns));
        Error::text(Code::TimeNotCovered, text).hint("choose a time outside that range, or omit --until")
    }

    pub(super) fn not_covered(&self, reason: &str) -> Error {
        let text = format!("cannot restore to {}: {reason}; {}", time_text(self.time_ns), self.covered);
        Error::text(Code::TimeNotCovered, text)
    }
}

/// The files of earlier formats are read like an earlier release's data directory.
fn check_format(listing: &Listing) -> Result<()> {
    let Listing { format, release, .. } = listing;
    if *format <= DATA_FORMAT {
        return Ok(());
    }
    let detail = format!("the backup has format={format} (this version reads formats up to {DATA_FORMAT})");
    Err(Error::with(Code::NewerFormat, detail)
        .hint(format!("restore it with Tidemark {release:.32} or later")))
}

fn describe_ranges(listings: &[Listing]) -> String {
    let ranges = coverage::ranges(listings);
    let hidden = ranges.len().saturating_sub(RANGES_SHOWN_MAX);
    let shown = ranges.iter().skip(hidden);
    let shown = Vec::from_iter(
        shown.map(|range| format!("{} to {}", time_text(*range.start()), time_text(*range.end()))),
    );
    match (shown.is_empty(), hidden) {
        (true, _) => "the backups can only be restored whole".to_owned(),
        (false, 0) => format!("the backups cover {}", shown.join(", ")),
        (false, _) => format!("the backups cover {} and {hidden} earlier ranges", shown.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use model::backup::{File, Group};

    use super::*;

    fn listing(format: u32, path: &str) -> [Listing; 1] {
        let groups = vec![Group { id: MNODE_GROUP, ..Group::default() }];
        let files = vec![File { path: path.to_owned(), ..File::default() }];
        [Listing { format, release: "9.9.9".to_owned(), groups, files, ..Listing::default() }]
    }

    #[test]
    fn a_backup_of_a_later_release_is_refused() {
        assert_eq!(plan_restore(&listing(DATA_FORMAT - 1, "mnode/wal/end"), None).unwrap().files.len(), 1);
        let error = plan_restore(&listing(DATA_FORMAT + 1, "mnode/wal/end"), None).unwrap_err();
        assert!(error.code() == Code::NewerFormat && error.help().contains("9.9.9"), "{error}");
    }

    #[test]
    fn a_backup_whose_clock_was_ahead_does_not_stand_in_for_a_later_one() {
        let [base] = listing(DATA_FORMAT, "mnode/wal/end");
        let listings = [100, 9_000, 300, 400].map(|taken_ns| Listing { taken_ns, ..base.clone() });
        let last_backup = |until_ns| {
            plan_restore(&listings, Some(until_ns))
                .map(|plan| plan.files.iter().map(|file| file.backup).max())
        };
        assert_eq!(last_backup(350).unwrap(), Some(3));
        let error = last_backup(500).unwrap_err();
        assert!(error.code() == Code::TimeNotCovered && !error.message().contains("000009000"), "{error}");
    }

    #[test]
    fn a_time_that_the_clock_left_out_is_refused() {
        const S: i64 = 1_000_000_000;
        let [base] = listing(DATA_FORMAT, "mnode/wal/end");
        let mut history = ClockHistory::default();
        history.note_jump(300 * S, 100 * S);
        let listings = [Listing { taken_ns: 400 * S, clocks: vec![history], ..base }];
        let code = |until_s: i64| plan_restore(&listings, Some(until_s * S)).err().map(|error| error.code());
        assert_eq!([199, 250, 300].map(code), [None, Some(Code::TimeNotCovered), None]);
    }

    #[test]
    fn a_child_of_a_split_is_covered_from_the_checkpoint_of_its_first_backup() {
        let [base] = listing(DATA_FORMAT, "mnode/wal/end");
        let with_child = |taken_ns, checkpoint_ns| {
            let mut later = Listing { taken_ns, ..base.clone() };
            let child =
                Group { id: 5, created_ns: 150, first_version: 7, next_version: 9, ..Group::default() };
            later.groups.push(Group { checkpoint_ns, ..child });
            later
        };
        let listings =
            [Listing { taken_ns: 100, ..base.clone() }, with_child(200, 180), with_child(300, 290)];
        for time_ns in 101..=300 {
            let refusal = plan_restore(&listings, Some(time_ns)).err();
            assert_eq!(refusal.is_some(), (150..180).contains(&time_ns), "{time_ns}");
            assert!(refusal.is_none_or(|error| error.to_string().contains("a split")), "{time_ns}");
        }
    }

    #[test]
    fn a_path_outside_the_directory_is_refused() {
        for path in ["mnode/../../outside", "mnode//outside", "mnode/"] {
            assert_eq!(
                plan_restore(&listing(DATA_FORMAT, path), None).unwrap_err().code(),
                Code::Damaged,
                "{path}"
            );
        }
    }
}
