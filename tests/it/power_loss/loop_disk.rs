//! An ext4 file system on a loop device. Its image has only what the kernel has written to the device, so a copy of the
//! image is what a power loss would leave.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use rustix::process::geteuid;
use tempfile::TempDir;

use crate::support::{PATIENCE, POLL_INTERVAL};

const NEEDS: &str = "this test needs root, loop devices, mkfs.ext4, and util-linux's unshare and mount";
const IMAGE: &str = "image";
const MOUNT_POINT: &str = "mounted";
/// The image is sparse.
const IMAGE_BYTES: u64 = 4 << 30;
/// The field of a block device's `stat` that counts the requests in progress.
const IN_FLIGHT_FIELD: usize = 8;

/// It is mounted in the mount namespace of a child process. When that ends, also because the test was killed, the kernel
/// unmounts the file system, and detaches the device as soon as no file is open.
pub struct LoopDisk {
    holder: Child,
    /// `MAJOR:MINOR`
    device: String,
    dir: TempDir,
}

impl LoopDisk {
    /// Has an empty [`Self::data_dir`].
    pub fn format() -> Self {
        assert!(geteuid().is_root(), "{NEEDS}: it does not run as root");
        let dir = tempfile::tempdir().unwrap();
        let image = dir.path().join(IMAGE);
        File::create(&image).unwrap().set_len(IMAGE_BYTES).unwrap();
        // Otherwise the kernel would initialize the file system in the background.
        run(Command::new("mkfs.ext4")
            .args(["-q", "-E", "lazy_itable_init=0,lazy_journal_init=0"])
            .arg(&image));
        let disk = Self::mount(dir);
        std::fs::create_dir(disk.data_dir()).unwrap();
        File::open(disk.root()).unwrap().sync_all().unwrap();
        disk
    }

    pub fn data_dir(&self) -> PathBuf {
        self.root().join("data")
    }

    /// Mounts a copy that lacks what is only in the page cache. Stop the processes that write to this disk first.
    pub fn after_power_loss(&self) -> Self {
        let (dir, started) = (tempfile::tempdir().unwrap(), Instant::now());
        let images = [&self.dir, &dir].map(|dir| dir.path().join(IMAGE));
        loop {
            // If the kernel writes back meanwhile, the copy mixes two states of the device.
            let before = self.statistics();
            run(Command::new("cp").arg("--sparse=always").args(&images));
            if before.split_whitespace().nth(IN_FLIGHT_FIELD) == Some("0") && self.statistics() == before {
                return Self::mount(dir);
            }
            assert!(started.elapsed() < PATIENCE, "the loop device never becomes idle: {before}");
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn mount(dir: TempDir) -> Self {
        std::fs::create_dir(dir.path().join(MOUNT_POINT)).unwrap();
        // With the default interval, the journal would make unsynced files durable every five seconds.
        let script = r#"mount -t ext4 -o loop,commit=600 "$0" "$1" && mountpoint -d "$1" && exec cat"#;
        let holder = Command::new("unshare")
            .args(["--mount", "sh", "-c", script])
            .args([IMAGE, MOUNT_POINT].map(|name| dir.path().join(name)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{NEEDS}: unshare: {error}"));
        let (mut disk, mut line) = (Self { holder, device: String::new(), dir }, String::new());
        BufReader::new(disk.holder.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert!(!line.is_empty(), "{NEEDS}: the image was not mounted, and stderr has the reason");
        disk.device.push_str(line.trim());
        disk
    }

    fn root(&self) -> PathBuf {
        format!("/proc/{}/root{}", self.holder.id(), self.dir.path().join(MOUNT_POINT).display()).into()
    }

    /// The device's counters of requests.
    fn statistics(&self) -> String {
        std::fs::read_to_string(format!("/sys/dev/block/{}/stat", self.device)).unwrap()
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|error| panic!("{NEEDS}: {command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
