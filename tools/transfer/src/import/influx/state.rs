//! What has been copied, in a file from which a later run resumes.
//!
//! The first line identifies the source and the target. Each further line has the totals of one part in JSON, and
//! replaces earlier ones. It is written after the server has acknowledged the rows, so a lost or torn line only
//! repeats work.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};

use import::Summary;
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use super::catalog::Part;

const MAGIC: &str = "tidemark import 1: ";
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// A number of points, or of one field's values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    pub written: u64,
    pub skipped: u64,
}

impl Counts {
    pub const fn read(self) -> u64 {
        self.written + self.skipped
    }

    pub const fn add(&mut self, other: Self) {
        self.written += other.written;
        self.skipped += other.skipped;
    }

    pub const fn add_to(self, summary: &mut Summary) {
        summary.rows += self.read();
        summary.written += self.written;
        summary.skipped += self.skipped;
    }
}

/// What has been read of one part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Copied {
    pub rows: Counts,
    pub fields: BTreeMap<String, Counts>,
    /// The earliest point that was written.
    pub first_ns: Option<i64>,
    /// The latest point that was read. All earlier ones were read too.
    pub last_ns: Option<i64>,
    /// Points whose time was rounded.
    pub rounded: u64,
    /// Points with U+FFFD in a tag or string.
    pub replaced: u64,
}

impl Copied {
    /// Adds a later time window.
    pub fn add(&mut self, later: Self) {
        self.rows.add(later.rows);
        for (name, counts) in later.fields {
            self.fields.entry(name).or_default().add(counts);
        }
        self.first_ns = self.first_ns.or(later.first_ns);
        self.last_ns = later.last_ns.or(self.last_ns);
        self.rounded += later.rounded;
        self.replaced += later.replaced;
    }
}

/// A policy and a measurement.
type PartName = (String, String);

pub(super) struct State {
    path: PathBuf,
    /// Locked; `None` once it is removed.
    file: Option<File>,
    parts: BTreeMap<PartName, Copied>,
}

impl State {
    /// Starts again if the file is about a copy with another `identity`, which is one line.
    pub fn open(path: PathBuf, identity: &str) -> Result<Self> {
        let (file, parts) =
            load(&path, &format!("{MAGIC}{identity}\n")).map_err(|cause| failed(&path, &cause))?;
        Ok(Self { path, file: Some(file), parts })
    }

    pub fn name(&self) -> String {
        self.path.display().to_string()
    }

    pub fn all(&self) -> impl Iterator<Item = &Copied> {
        self.parts.values()
    }

    pub fn of(&self, part: &Part) -> Copied {
        self.parts.get(&name_of(part)).cloned().unwrap_or_default()
    }

    /// Records a time window whose rows are acknowledged.
    pub fn add(&mut self, part: &Part, window: Copied) -> Result<()> {
        let copied = self.parts.entry(name_of(part)).or_default();
        copied.add(window);
        let record = serde_json::to_string(&(name_of(part), &*copied)).map_err(Error::internal)?;
        let file = self.file.as_mut().ok_or_else(|| Error::internal("the state file is removed"))?;
        // The line end comes first, to end a torn line.
        file.write_all(format!("\n{record}").as_bytes()).map_err(|cause| failed(&self.path, &cause))
    }

    pub fn remove(&mut self) -> Result<()> {
        self.file = None;
        std::fs::remove_file(&self.path).map_err(|cause| failed(&self.path, &cause))
    }

    pub const fn is_removed(&self) -> bool {
        self.file.is_none()
    }
}

fn name_of(part: &Part) -> PartName {
    (part.policy.name.clone(), part.measurement.clone())
}

fn load(path: &Path, header: &str) -> io::Result<(File, BTreeMap<PartName, Copied>)> {
    let mut file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    if matches!(file.try_lock(), Err(std::fs::TryLockError::WouldBlock)) {
        return Err(io::Error::other("another copy is using it"));
    }
    let (mut reader, mut first, mut parts) = (BufReader::new(&file), Vec::new(), BTreeMap::new());
    (&mut reader).take(HEADER_BYTES_MAX).read_until(b'\n', &mut first)?;
    if first == header.as_bytes() {
        for line in reader.split(b'\n') {
            if let Ok((name, copied)) = serde_json::from_slice::<(PartName, Copied)>(&line?) {
                parts.insert(name, copied);
            }
        }
    } else if first.is_empty() || first.starts_with(MAGIC.as_bytes()) {
        file.set_len(0)?;
        file.write_all(header.as_bytes())?;
    } else {
        return Err(io::Error::other("it has other content"));
    }
    Ok((file, parts))
}

fn failed(path: &Path, cause: &io::Error) -> Error {
    Error::text(Code::Io, format!("cannot use the state file: path={} cause={cause}", path.display()))
        .hint("name another with --state")
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::super::catalog::Policy;
    use super::*;

    fn part() -> Part {
        let policy = Policy { name: "p".to_owned(), ..Policy::default() };
        Part { policy: Rc::new(policy), measurement: "m\n".to_owned(), fields: Vec::new() }
    }

    fn window(time_ns: i64) -> Copied {
        let rows = Counts { written: 1, skipped: 0 };
        Copied { rows, first_ns: Some(time_ns), last_ns: Some(time_ns), ..Copied::default() }
    }

    #[test]
    fn a_torn_line_only_loses_its_window() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("s");
        let open = |identity: &str| State::open(path.clone(), identity).unwrap();
        open("a").add(&part(), window(-5)).unwrap();
        open("a").add(&part(), window(6)).unwrap();
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - 3]).unwrap();
        assert_eq!(open("a").of(&part()), window(-5));
        open("a").add(&part(), window(i64::MAX)).unwrap();
        let copied = open("a").of(&part());
        assert_eq!((copied.rows.written, copied.first_ns, copied.last_ns), (2, Some(-5), Some(i64::MAX)));
        // Another source or target starts again.
        assert_eq!(open("b").all().count(), 0);
    }

    #[test]
    fn a_foreign_file_and_one_in_use_are_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let (foreign, used) = (directory.path().join("foreign"), directory.path().join("used"));
        std::fs::write(&foreign, "notes").unwrap();
        assert!(State::open(foreign.clone(), "a").is_err());
        assert_eq!(std::fs::read_to_string(foreign).unwrap(), "notes");
        let _first = State::open(used.clone(), "a").unwrap();
        assert!(State::open(used, "b").is_err());
    }
}
