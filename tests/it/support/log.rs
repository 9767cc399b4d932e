//! Collects what a server writes to stderr. A file would not do: tests limit the size of the server's files.

use std::io::{ErrorKind, PipeReader, PipeWriter, Read as _};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// How often the pipe is emptied when no test reads it, so that it does not block the server.
const DRAIN_PERIOD: Duration = Duration::from_millis(20);

/// The server catches the panics of these libraries on purpose, and answers with NULL or an error.
const CAUGHT_LIBRARIES: [&str; 2] = ["/geo-", "/datafusion-"];

/// One pipe for all starts of a server. Dropping it fails the test if the server has panicked, which it may have survived.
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
        let text = self.text();
        if std::env::var_os("TIDEMARK_TEST_LOG").is_some() {
            eprintln!("{text}");
        }
        let Some(report) = first_panic(&text) else { return };
        // A second panic would abort all tests.
        if std::thread::panicking() {
            eprintln!("the server panicked at {report}");
        } else {
            panic!("the server panicked at {report}");
        }
    }
}

/// The place and the message of the first unexpected panic in `log`, and the lines after them, which may be a backtrace.
fn first_panic(log: &str) -> Option<String> {
    const LINES_MAX: usize = 60;
    let is_expected = |report: &str| {
        report.lines().next().is_some_and(|place| CAUGHT_LIBRARIES.iter().any(|name| place.contains(name)))
    };
    let report = log.split(" panicked at ").skip(1).find(|report| !is_expected(report))?;
    Some(Vec::from_iter(report.lines().take(LINES_MAX)).join("\n"))
}

#[test]
#[should_panic(expected = "the server panicked at vnode/src/lib.rs:1:2:\nbroken invariant")]
fn a_panic_in_the_log_fails_the_test() {
    use std::io::Write as _;

    let log = Log::new();
    for place in ["registry/geo-0.34.0/src/lib.rs:1:2", "vnode/src/lib.rs:1:2"] {
        writeln!(&log.writer, "thread 'worker' (7) panicked at {place}:\nbroken invariant").unwrap();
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
