//! The bytes of a file or pipe, decompressed and readable more than once.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use flate2::read::MultiGzDecoder;
use model::{Code, Error, Result};
use parking_lot::Mutex;

const HEAD_BYTES: u64 = 4_096;

/// What a server allows a file that a user has sent. The default limits nothing.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    /// The size of the content after decompression.
    pub unpacked_bytes_max: Option<u64>,
    /// The child tables that are held in memory: those of the file, and those that exist.
    pub tables_max: Option<usize>,
    /// The memory of rows that wait for more rows of their tables, or for other lines with their time.
    pub pending_bytes_max: Option<usize>,
    /// Setting it ends the import at its next line or read.
    pub is_stopped: Arc<AtomicBool>,
}

impl Limits {
    /// What one pass may keep of the rows.
    pub(crate) fn memory_bytes_max(&self) -> usize {
        self.pending_bytes_max.unwrap_or(192 << 20)
    }

    /// Fails once [`Self::is_stopped`] is set.
    #[inline]
    pub(crate) fn check_stop(&self, file: &str) -> Result<()> {
        if !self.is_stopped.load(Relaxed) {
            return Ok(());
        }
        Err(Error::text(Code::RequestTimeout, format!("the import was stopped: file={file}"))
            .hint("importing the file again is safe; `tidemark import` has no time limit"))
    }
}

/// An open input. Clones share it, and one thread at a time reads it.
#[derive(Clone)]
pub struct Source {
    name: Arc<str>,
    stored: Arc<Stored>,
    is_gzip: bool,
    /// What the file was before it was converted.
    original_format: Option<Arc<str>>,
    limits: Limits,
}

/// A regular file, or a temporary copy of what was read from a pipe so far. The copy grows only on demand, so input
/// that exceeds a limit is refused without waiting for its end.
struct Stored {
    file: File,
    /// Fixed for a regular file, so that all passes see the same rows while a logger appends to it.
    len: AtomicU64,
    pipe: Mutex<Option<Box<dyn Read + Send>>>,
}

impl Source {
    /// Opens `path`; `-` is standard input.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn open(path: &Path) -> Result<Self> {
        if path == Path::new("-") {
            return Self::from_pipe("stdin", io::stdin());
        }
        let name = path.display().to_string();
        let file = File::open(path).map_err(|e| unreadable(&name, e))?;
        let metadata = file.metadata().map_err(|e| unreadable(&name, e))?;
        if !metadata.is_file() || metadata.len() == 0 {
            return Self::from_pipe(&name, file);
        }
        Self::new(&name, Stored { file, len: metadata.len().into(), pipe: None.into() })
    }

    /// Reads an open regular file within `limits`. `name` is for messages.
    ///
    /// # Errors
    /// If it cannot be read, or is too large when unpacked.
    pub fn from_file(name: &str, file: &File, limits: Limits) -> Result<Self> {
        let len = file.metadata().map_err(|e| unreadable(name, e))?.len();
        let file = file.try_clone().map_err(|e| unreadable(name, e))?;
        let source = Self { limits, ..Self::new(name, Stored { file, len: len.into(), pipe: None.into() })? };
        // Unpacking is far quicker than reading lines, so a file that is too large is refused early.
        if source.is_gzip && source.limits.unpacked_bytes_max.is_some() {
            io::copy(&mut source.bytes(), &mut io::sink()).map_err(|e| source.error(e))?;
        }
        Ok(source)
    }

    pub(crate) fn from_pipe(name: &str, pipe: impl Read + Send + 'static) -> Result<Self> {
        let file = tempfile::tempfile().map_err(|e| unreadable(name, copy_failed(&e)))?;
        Self::new(name, Stored { file, len: 0.into(), pipe: Mutex::new(Some(Box::new(pipe))) })
    }

    fn new(name: &str, stored: Stored) -> Result<Self> {
        let source = Self {
            name: name.into(),
            stored: Arc::new(stored),
            is_gzip: false,
            original_format: None,
            limits: Limits::default(),
        };
        Ok(Self { is_gzip: source.head()?.starts_with(&[0x1f, 0x8b]), ..source })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.limits
    }

    pub(crate) fn is_gzip(&self) -> bool {
        self.is_gzip
    }

    pub(crate) fn original_format(&self) -> Option<&str> {
        self.original_format.as_deref()
    }

    /// Starts a temporary file that will stand in for this one.
    pub(crate) fn convert(&self) -> Result<Conversion> {
        let file = tempfile::tempfile().map_err(|e| unreadable(&self.name, copy_failed(&e)))?;
        Ok(Conversion {
            name: Arc::clone(&self.name),
            file: BufWriter::new(file),
            len: 0,
            limits: self.limits.clone(),
        })
    }

    /// The content from its start.
    pub(crate) fn bytes(&self) -> Box<dyn Read + Send> {
        let cursor = self.cursor(0);
        if !self.is_gzip {
            return Box::new(cursor);
        }
        let bytes_max = self.limits.unpacked_bytes_max.unwrap_or(u64::MAX);
        Box::new(Unpacked { decoder: MultiGzDecoder::new(cursor), bytes: 0, bytes_max })
    }

    fn cursor(&self, position: u64) -> Cursor {
        Cursor { stored: Arc::clone(&self.stored), position, is_stopped: Arc::clone(&self.limits.is_stopped) }
    }

    /// The first few kilobytes of the content.
    pub(crate) fn head(&self) -> Result<Vec<u8>> {
        let mut head = Vec::new();
        self.bytes().take(HEAD_BYTES).read_to_end(&mut head).map_err(|e| self.error(e))?;
        Ok(head)
    }

    /// The whole content as a file, for random access.
    pub(crate) fn to_file(&self) -> Result<File> {
        if self.is_gzip {
            return Self { limits: self.limits.clone(), ..Self::from_pipe(&self.name, self.bytes())? }
                .to_file();
        }
        let mut rest = self.cursor(self.stored.len.load(Relaxed));
        io::copy(&mut rest, &mut io::sink())
            .and_then(|_| self.stored.file.try_clone())
            .map_err(|e| self.error(e))
    }

    /// Describes a failed read.
    pub(crate) fn error(&self, cause: io::Error) -> Error {
        use io::ErrorKind::{FileTooLarge, InvalidData, InvalidInput, UnexpectedEof};
        if let Err(stopped) = self.limits.check_stop(&self.name) {
            return stopped;
        }
        if let (FileTooLarge, Some(bytes_max)) = (cause.kind(), self.limits.unpacked_bytes_max) {
            return too_large(&self.name, bytes_max);
        }
        let is_damaged = self.is_gzip && matches!(cause.kind(), InvalidData | InvalidInput | UnexpectedEof);
        let error = unreadable(&self.name, cause);
        if is_damaged {
            error.hint("the gzip data is damaged or incomplete; copy the file again")
        } else {
            error
        }
    }
}

/// The content of a [`Source`] in another format.
pub struct Conversion {
    name: Arc<str>,
    file: BufWriter<File>,
    len: u64,
    limits: Limits,
}

impl Conversion {
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.limits.check_stop(&self.name)?;
        self.len += bytes.len() as u64;
        if let Some(bytes_max) = self.limits.unpacked_bytes_max.filter(|bytes_max| self.len > *bytes_max) {
            return Err(too_large(&self.name, bytes_max));
        }
        self.file.write_all(bytes).map_err(|e| unreadable(&self.name, copy_failed(&e)))
    }

    pub fn finish(self, original_format: String) -> Result<Source> {
        let file = self.file.into_inner().map_err(|e| unreadable(&self.name, copy_failed(e.error())))?;
        let stored = Arc::new(Stored { file, len: self.len.into(), pipe: None.into() });
        Ok(Source {
            name: self.name,
            stored,
            is_gzip: false,
            original_format: Some(original_format.into()),
            limits: self.limits,
        })
    }
}

fn unreadable(name: &str, cause: io::Error) -> Error {
    Error::text(Code::Io, format!("cannot read the file: path={name} cause={cause}")).caused_by(cause)
}

pub fn too_large(name: &str, bytes_max: u64) -> Error {
    Error::with(
        Code::RequestTooLarge,
        format!("file={name} is larger than {} MiB when unpacked", bytes_max >> 20),
    )
    .hint("split the file, or use `tidemark import`")
}

/// Decompresses up to a limit.
struct Unpacked {
    decoder: MultiGzDecoder<Cursor>,
    bytes: u64,
    bytes_max: u64,
}

impl Read for Unpacked {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.decoder.read(buffer)?;
        self.bytes += count as u64;
        if self.bytes > self.bytes_max {
            let cause = format!("it is larger than {} MiB when unpacked", self.bytes_max >> 20);
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, cause));
        }
        Ok(count)
    }
}

fn copy_failed(cause: &io::Error) -> io::Error {
    io::Error::other(format!("cannot write a temporary copy in TMPDIR: {cause}"))
}

struct Cursor {
    stored: Arc<Stored>,
    position: u64,
    is_stopped: Arc<AtomicBool>,
}

impl Read for Cursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_stopped.load(Relaxed) {
            return Err(io::Error::other("the import was stopped"));
        }
        if buffer.is_empty() {
            return Ok(0);
        }
        let left = usize::try_from(self.stored.len.load(Relaxed) - self.position).unwrap_or(usize::MAX);
        let count = match left.min(buffer.len()) {
            0 => self.stored.pull(buffer)?,
            count => match self.stored.file.read_at(buffer.split_at_mut(count).0, self.position)? {
                0 => return Err(io::Error::other("the file was truncated during the import")),
                count => count,
            },
        };
        self.position += count as u64;
        Ok(count)
    }
}

impl Stored {
    /// Reads from the pipe and appends to the copy.
    fn pull(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut pipe = self.pipe.lock();
        let count = pipe.as_mut().map_or(Ok(0), |pipe| pipe.read(buffer))?;
        if count == 0 {
            *pipe = None;
        }
        self.file
            .write_all_at(buffer.split_at(count).0, self.len.load(Relaxed))
            .map_err(|e| copy_failed(&e))?;
        self.len.fetch_add(count as u64, Relaxed);
        Ok(count)
    }
}
