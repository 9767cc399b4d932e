//! Reads the CSV file of an INSERT from the directory that the operator has allowed. All calls block.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Component, Path};

use model::{Code, Error, Result};
use query::insert::file::{Row, RowParser};
use rustix::fs::{Mode, OFlags};

const READ_BYTES: u64 = 64 << 10;
const BYTE_ORDER_MARK: char = '\u{feff}';

/// An open file, and what has been read of it.
pub(super) struct Source {
    file: File,
    parser: RowParser,
    /// The start of a character whose end has not been read yet.
    undecoded: Vec<u8>,
    is_at_start: bool,
    has_ended: bool,
}

impl Source {
    /// Opens the regular file `path`, which is relative to `dir` or begins with it.
    ///
    /// A path outside `dir` is refused by its text alone, so the error tells nothing about other files.
    pub(super) fn open(dir: &Path, path: &str) -> Result<Self> {
        let given = Path::new(path);
        let parts = given.strip_prefix(dir).unwrap_or(given).components();
        let names = parts.filter(|part| *part != Component::CurDir).map(|part| match part {
            Component::Normal(name) => Some(name),
            _ => None,
        });
        let Some(names) = names.collect::<Option<Vec<_>>>() else {
            return Err(Error::with(
                Code::NoPrivilege,
                format_args!("path={path} is outside insert_file_dir"),
            )
            .hint("put the file in that directory on the server, and give a path without `..`"));
        };
        let open = || -> io::Result<File> {
            // Each step refuses a link, so none can lead out of the directory. NONBLOCK keeps a FIFO from waiting.
            let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
            let mut current = rustix::fs::open(dir, flags | OFlags::DIRECTORY, Mode::empty())?;
            for name in names {
                current = rustix::fs::openat(&current, name, flags | OFlags::NOFOLLOW, Mode::empty())?;
            }
            let file = File::from(current);
            if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other("not a regular file")) }
        };
        let file = open().map_err(|cause| {
            Error::text(Code::InvalidParameters, format!("cannot read the file: path={path} cause={cause}"))
                .hint("the path is on the server, relative to its insert_file_dir, and must not be a symbolic link")
        })?;
        Ok(Self {
            file,
            parser: RowParser::new(path),
            undecoded: Vec::new(),
            is_at_start: true,
            has_ended: false,
        })
    }

    /// The next chunk of rows, which may be empty. `None` after the last.
    pub(super) fn next_rows(&mut self) -> Result<Option<Vec<Row>>> {
        if self.has_ended {
            return Ok(None);
        }
        let read = (&self.file).take(READ_BYTES).read_to_end(&mut self.undecoded).map_err(|cause| {
            self.parser.at_current_line(Error::text(Code::Io, format!("cannot read the file: cause={cause}")))
        })?;
        self.has_ended = read == 0;
        let text = self.undecoded.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let is_first = std::mem::take(&mut self.is_at_start);
        let rows =
            self.parser.read(text.strip_prefix(BYTE_ORDER_MARK).filter(|_| is_first).unwrap_or(text))?;
        let decoded = text.len();
        self.undecoded.drain(..decoded);
        // A character has at most four bytes.
        if self.undecoded.len() > if self.has_ended { 0 } else { 3 } {
            let error = Error::text(Code::InvalidEncoding, "the text is not valid UTF-8")
                .hint("save the file as UTF-8");
            return Err(self.parser.at_current_line(error));
        }
        if self.has_ended { self.parser.finish().map(Some) } else { Ok(Some(rows.unwrap_or_default())) }
    }
}
