//! A wall clock for one server, through Debian's libfaketime. The machine's clock stays as it is.

use std::path::PathBuf;
use std::sync::LazyLock;

use tempfile::TempDir;

use super::{Server, Variable, fetch};

static LIBRARY: LazyLock<PathBuf> = LazyLock::new(|| {
    let path = format!("usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    fetch(&["debian", "libfaketime"]).join(path)
});

/// It must outlive the servers that use it.
pub struct FakeClock(TempDir);

impl FakeClock {
    /// A clock that shows the right time.
    pub fn new() -> Self {
        let clock = Self(tempfile::tempdir().unwrap());
        clock.set_offset_hours(0);
        clock
    }

    /// Starts a single node on this clock.
    pub fn start_server(&self) -> Server {
        Server::try_start_with_variables(&[], None, self.variables()).expect("the server starts")
    }

    /// The environment of a process that uses it. Timers and file times are not affected.
    pub fn variables(&self) -> Vec<Variable> {
        vec![
            ("LD_PRELOAD", LIBRARY.as_os_str().to_owned()),
            ("FAKETIME_TIMESTAMP_FILE", self.file().into()),
            ("FAKETIME_NO_CACHE", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
        ]
    }

    /// From its next reading on, the clock is so far ahead of the right time.
    pub fn set_offset_hours(&self, hours: i64) {
        // A reader must never find the file empty.
        let new = self.0.path().join("new");
        std::fs::write(&new, format!("{hours:+}h\n")).unwrap();
        std::fs::rename(new, self.file()).unwrap();
    }

    fn file(&self) -> PathBuf {
        self.0.path().join("offset")
    }
}
