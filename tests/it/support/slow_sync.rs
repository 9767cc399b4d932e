//! Makes the fsyncs of a running server slow or hang, through a preloaded library. Other processes are not affected.

use std::process::Command;

use tempfile::{TempDir, TempPath};

use super::{Server, Variable, repository};

const LIBRARY: &str = "slow_sync.so";

/// It must outlive the servers that use it.
pub struct SlowSync(TempDir);

impl SlowSync {
    pub fn compile() -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let mut command = Command::new("cc");
        command.args(["-shared", "-fPIC", "-o"]).arg(dir.path().join(LIBRARY));
        command.arg(repository().join("tests/it/support/slow_sync.c"));
        assert!(command.status().expect("cc is installed").success());
        Self(dir)
    }

    /// The environment of a server that uses it.
    pub fn variables(&self) -> Vec<Variable> {
        vec![("LD_PRELOAD", self.0.path().join(LIBRARY).into()), ("SLOW_SYNC_DIR", self.0.path().into())]
    }

    /// Each fsync takes 200 ms longer until the result is dropped.
    pub fn slow(&self, server: &Server) -> TempPath {
        self.set(server, "slow")
    }

    /// No fsync returns until the result is dropped.
    pub fn hang(&self, server: &Server) -> TempPath {
        self.set(server, "hung")
    }

    fn set(&self, server: &Server, state: &str) -> TempPath {
        let name = format!("{}.{state}", server.pid());
        tempfile::Builder::new().prefix(&name).rand_bytes(0).tempfile_in(&self.0).unwrap().into_temp_path()
    }
}
