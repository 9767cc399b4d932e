//! A data directory on a real file system that is small enough to fill.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use client::{Code, Connection};
use tempfile::{NamedTempFile, TempPath};

use super::{Server, query};

/// What [`SmallDisk::occupy`] leaves free. It is less than the server needs to accept rows.
const LEFT_BYTES: u64 = 1 << 20;

/// A tmpfs, in a mount namespace that lives as long as this process.
pub struct SmallDisk(Child);

impl SmallDisk {
    /// Moves the data directory of a stopped server to a disk of 32 MiB.
    pub fn mount(server: &Server) -> Self {
        Self::mount_sized(server, 32)
    }

    /// Like [`Self::mount`], with 128 MiB beyond what the directory holds.
    pub fn mount_with_room(server: &Server) -> Self {
        let used_mib =
            first_number(Command::new("du").args(["-sml", "--apparent-size"]).arg(server.data_dir()));
        Self::mount_sized(server, used_mib + 128)
    }

    fn mount_sized(server: &Server, mib: u64) -> Self {
        let (dir, data) = (server.scratch().join("small"), server.data_dir());
        std::fs::create_dir_all(&dir).expect("a mount point");
        // A copy of the reserve would hold no space.
        let _ = std::fs::remove_file(data.join("RESERVE"));
        let script =
            r#"mount -t tmpfs -o size="$2"m none "$0" && cp -R "$1"/. "$0" && echo mounted && exec cat"#;
        let mut command = Command::new("unshare");
        command
            .args(["-rm", "sh", "-c", script])
            .args([&dir, &data])
            .arg(mib.to_string())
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

    /// Moves the data directory of the stopped server back.
    pub fn unmount(self, server: &Server) {
        let data = server.data_dir();
        let inside = std::fs::read_link(&data).expect("a mounted directory");
        std::fs::remove_file(&data).expect("the link is removed");
        assert!(Command::new("cp").arg("-R").args([&inside, &data]).status().unwrap().success());
        drop(self);
    }

    /// Takes the free space of a mounted server's disk, as another program would, until the result is dropped. It takes
    /// nothing once the server has released its reserve.
    pub fn occupy(server: &Server) -> Option<TempPath> {
        let data = server.data_dir();
        assert!(data.is_symlink(), "only a small disk may be filled");
        let stat = |format: &str| first_number(Command::new("stat").args(["-f", "-c", format]).arg(&data));
        let bytes = (stat("%a") * stat("%S")).saturating_sub(LEFT_BYTES);
        if bytes == 0 || !data.join("RESERVE").exists() {
            return None;
        }
        let file = NamedTempFile::new_in(&data).ok()?.into_temp_path();
        // It fails if the server takes space in between.
        let status = Command::new("fallocate").args(["-l", &bytes.to_string()]).arg(&file).status().unwrap();
        status.success().then_some(file)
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

fn first_number(command: &mut Command) -> u64 {
    let output = String::from_utf8(command.output().unwrap().stdout).unwrap();
    output.split_whitespace().next().and_then(|word| word.parse().ok()).expect("a number")
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
