//! Reads the CSV file of an INSERT from the directory that the operator has allowed. All calls block.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Component, Path};

use encoding_rs::{Decoder, DecoderResult, UTF_8};
use model::{Code, Error, Result};
use query::insert::file::{Row, RowParser};
use rustix::fs::{Mode, OFlags};

const READ_BYTES: u64 = 64 << 10;

/// An open file, and what has been read of it.
pub(super) struct Source {
    file: File,
    parser: RowParser,
    /// Reads UTF-8, unless a byte order mark says otherwise.
    decoder: Decoder,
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
        Ok(Self { file, parser: RowParser::new(path), decoder: UTF_8.new_decoder(), has_ended: false })
    }

    /// The next chunk of rows, which may be empty. `None` after the last.
    pub(super) fn next_rows(&mut self) -> Result<Option<Vec<Row>>> {
        if self.has_ended {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        let read = (&self.file).take(READ_BYTES).read_to_end(&mut bytes).map_err(|cause| {
            self.parser.at_current_line(Error::text(Code::Io, format!("cannot read the file: cause={cause}")))
        })?;
        self.has_ended = read == 0;
        let room = self.decoder.max_utf8_buffer_length_without_replacement(read);
        let mut text =
            String::with_capacity(room.ok_or_else(|| Error::internal("a chunk of text is too long"))?);
        let (result, _) =
            self.decoder.decode_to_string_without_replacement(&bytes, &mut text, self.has_ended);
        let rows = self.parser.read(&text)?;
        if result != DecoderResult::InputEmpty {
            let message = format!("the text is not valid {}", self.decoder.encoding().name());
            let error = Error::text(Code::InvalidEncoding, message).hint("save the file as UTF-8");
            return Err(self.parser.at_current_line(error));
        }
        if self.has_ended { self.parser.finish().map(Some) } else { Ok(Some(rows.unwrap_or_default())) }
    }
}
