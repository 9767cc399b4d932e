//! Collects what a server writes to stderr. A file would not do: tests limit the size of the server's files.

use std::io::{ErrorKind, PipeReader, PipeWriter, Read as _};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// How often the pipe is emptied when no test reads it, so that it does not block the server.
const DRAIN_PERIOD: Duration = Duration::from_millis(20);

/// One pipe for all starts of a server.
pub struct Log {
    writer: PipeWriter,
    collected: Arc<Mutex<Collected>>,
}

struct Collected {
    reader: PipeReader,
    bytes: Vec<u8>,
}

impl Collected {
    fn drain(&mut self) -> &[u8] {
        if let Err(error) = self.reader.read_to_end(&mut self.bytes) {
            assert_eq!(error.kind(), ErrorKind::WouldBlock, "cannot read the log: {error}");
        }
        &self.bytes
    }
}

impl Log {
    pub fn new() -> Self {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        rustix::io::ioctl_fionbio(&reader, true).expect("a pipe that does not block");
        let collected = Arc::new(Mutex::new(Collected { reader, bytes: Vec::new() }));
        let weak = Arc::downgrade(&collected);
        std::thread::spawn(move || {
            while weak.upgrade().map(|collected| collected.lock().drain().len()).is_some() {
                std::thread::sleep(DRAIN_PERIOD);
            }
        });
        Self { writer, collected }
    }

    /// The stderr for a process.
    pub fn stderr(&self) -> Stdio {
        self.writer.try_clone().expect("a free file descriptor").into()
    }

    /// Everything that was written before this call.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.collected.lock().drain()).into_owned()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if std::env::var_os("TIDEMARK_TEST_LOG").is_some() {
            eprintln!("{}", self.text());
        }
    }
}

#[test]
fn the_text_has_all_that_was_written_before() {
    use std::io::Write as _;

    let (log, mut written) = (Log::new(), String::new());
    // The last line is longer than a pipe holds.
    for length in (0..200).chain([200_000]) {
        let line = "x".repeat(length) + "\n";
        (&log.writer).write_all(line.as_bytes()).unwrap();
        written += &line;
        assert_eq!(log.text().len(), written.len());
    }
}
