//! A data directory on a real file system that is small enough to fill.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use client::{Code, Connection};

use super::{Server, query};

/// A tmpfs of 32 MiB, in a mount namespace that lives as long as this process.
pub struct SmallDisk(Child);

impl SmallDisk {
    /// Moves the data directory of a stopped server there.
    pub fn mount(server: &Server) -> Self {
        let (dir, data) = (server.scratch().join("small"), server.data_dir());
        std::fs::create_dir(&dir).expect("a mount point");
        let script =
            r#"mount -t tmpfs -o size=32m none "$0" && cp -R "$1"/. "$0" && echo mounted && exec cat"#;
        let mut command = Command::new("unshare");
        command
            .args(["-rm", "sh", "-c", script])
            .args([&dir, &data])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut disk = Self(command.spawn().expect("unshare, of util-linux, is installed"));
        let mut line = String::new();
        BufReader::new(disk.0.stdout.as_mut().expect("a pipe")).read_line(&mut line).expect("its output");
        assert_eq!(line, "mounted\n", "this test needs user namespaces: `unshare -rm true` must succeed");
        std::fs::remove_dir_all(&data).expect("the old directory is removed");
        let inside = format!("/proc/{}/root{}", disk.0.id(), dir.display());
        std::os::unix::fs::symlink(inside, &data).expect("a link to the new directory");
        disk
    }

    /// Creates the table `d.n`, and writes until that is refused. Returns the number of rows.
    pub async fn fill(connection: &Connection, replicas: u32) -> i64 {
        query(connection, &format!("CREATE DATABASE d VGROUPS 1 REPLICA {replicas} KEEP 36500")).await;
        query(connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT, s VARCHAR(9000))").await;
        let text = "x".repeat(8_000);
        for rows in (0..10_000_i64).step_by(25) {
            let values = String::from_iter((rows..rows + 25).map(|n| format!("({n}, {n}, '{text}')")));
            if let Err(error) = connection.sql(&format!("INSERT INTO d.n VALUES {values}")).await.map(drop) {
                assert_eq!(error.code(), Code::NoDiskSpace, "{error}");
                assert!(rows > 2_500, "only {rows} rows were accepted");
                return rows;
            }
        }
        panic!("the disk never filled");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
