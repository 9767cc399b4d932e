//! Backups in S3, against servers that the tests start on loopback.

use std::fs::{self, File};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::repository::{MORE, SETUP, assert_failed, succeeded, sum_after_restore};
use crate::support::{PATIENCE, ReservedPort, Server, fetch, tidemark};

const DEST: &str = "s3://backups/site one/db";
const KEY: &str = "tidemark-test";
const SECRET: &str = "not-a-secret";

static PYTHON: LazyLock<PathBuf> = LazyLock::new(|| fetch(&["python", "requirements-s3.txt"]));

/// An S3 server with the bucket `backups`. It is killed when dropped.
struct S3 {
    process: Child,
    port: ReservedPort,
    dir: TempDir,
}

impl S3 {
    fn moto() -> Self {
        let port = ReservedPort::new();
        let mut command = Command::new(&*PYTHON);
        command.args(["-m", "moto.server", "-H", "127.0.0.1", "-p", &port.address.port().to_string()]);
        Self::start(command, port, TempDir::new().unwrap())
    }

    /// Unlike moto, it checks signatures.
    fn seaweedfs() -> Self {
        let (port, dir) = (ReservedPort::new(), TempDir::new().unwrap());
        let mut command = Command::new(fetch(&["conda", "seaweedfs=4.18"]).join("bin/weed"));
        command.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        command.args(["-master.volumeSizeLimitMB=64", "-volume.max=32", "-s3", "-s3.port.iceberg=0"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        command.arg(format!("-s3.port={}", port.address.port()));
        let others =
            ["master", "volume", "filer"].map(|part| [format!("{part}.port"), format!("{part}.port.grpc")]);
        let mut reserved = Vec::new();
        for flag in others.into_iter().flatten().chain(["s3.port.grpc".to_owned()]) {
            let port = ReservedPort::new();
            command.arg(format!("-{flag}={}", port.address.port()));
            reserved.push(port);
        }
        Self::start(command, port, dir)
    }

    fn start(mut command: Command, port: ReservedPort, dir: TempDir) -> Self {
        let log = dir.path().join("log");
        isolate(&mut command, &port).current_dir(dir.path()).env("HOME", dir.path());
        let process = command.stdout(Stdio::null()).stderr(File::create(&log).unwrap()).spawn().unwrap();
        let mut s3 = Self { process, port, dir };
        let deadline = Instant::now() + PATIENCE;
        while TcpStream::connect(s3.port.address).is_err() {
            let is_running = s3.process.try_wait().unwrap().is_none();
            assert!(is_running && Instant::now() < deadline, "{}", fs::read_to_string(&log).unwrap());
            std::thread::sleep(Duration::from_millis(50));
        }
        s3.python("s3.create_bucket(Bucket='backups')");
        s3
    }

    /// Runs Python code that has a boto3 client `s3`, and returns its output.
    fn python(&self, code: &str) -> String {
        let mut command = Command::new(&*PYTHON);
        isolate(&mut command, &self.port).env("HOME", self.dir.path());
        succeeded(
            command.args(["-c", &format!("import boto3\ns3 = boto3.client('s3')\n{code}")]).output().unwrap(),
        )
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = tidemark();
        isolate(&mut command, &self.port).args(args);
        command
    }

    fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Replaces the environment, so that no real credentials, endpoint or proxy can be used.
fn isolate<'a>(command: &'a mut Command, port: &ReservedPort) -> &'a mut Command {
    let kept = std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "LD_LIBRARY_PATH");
    command.env_clear().envs(kept).stdin(Stdio::null()).envs([
        ("AWS_ACCESS_KEY_ID", KEY),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_DEFAULT_REGION", "us-east-1"),
        ("AWS_ENDPOINT_URL", &format!("http://{}", port.address)),
        ("AWS_METADATA_ENDPOINT", &format!("http://{}", port.address)),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ])
}

fn back_up_prune_restore_and_damage(s3: &S3) {
    let mut server = Server::start();
    server.sql(SETUP);
    let host = server.address().to_owned();
    assert_failed(s3.run(&["backup", "s3://missing/db", "-h", &host]), "0x6f00", "s3://missing/db");

    succeeded(s3.run(&["backup", DEST, "-h", &host]));
    server.sql(MORE);
    assert!(
        succeeded(s3.run(&["backup", DEST, "-h", &host, "--keep", "1"])).contains("removed 1 old backup,")
    );
    assert_failed(s3.run(&["backup", "s3://backups", "-h", &host]), "0x6f79", "site one");
    assert_eq!(sum_after_restore(&mut server, |dir| s3.run(&["restore", DEST, "--data-dir", dir])), "6");

    // The flag overrides the variable.
    let endpoint = format!("http://{}", s3.port.address);
    let mut verify = s3.command(&["backup", DEST, "--verify", "--s3-endpoint", &endpoint]);
    assert!(succeeded(verify.env("AWS_ENDPOINT_URL", "none").output().unwrap()).ends_with(" ok\n"));

    let damaged = s3.python(
        "o = s3.list_objects_v2(Bucket='backups', Prefix='site one/db/objects/')['Contents'][0]\n\
         s3.put_object(Bucket='backups', Key=o['Key'], Body=b'x' * o['Size'])\n\
         print(o['Key'], end='')",
    );
    let target = server.scratch().join("restored");
    let refused = s3.run(&["restore", DEST, "--data-dir", target.to_str().unwrap()]);
    assert_failed(refused, "0x6f78", &format!("s3://backups/{damaged}"));
    assert!(!target.exists());
}

#[test]
#[ignore = "real clients: needs Python and moto; run tests/clients/run"]
fn backups_work_in_moto() {
    back_up_prune_restore_and_damage(&S3::moto());
}

#[test]
#[ignore = "extended suite: needs micromamba"]
fn extended_backups_work_in_seaweedfs() {
    let s3 = S3::seaweedfs();
    back_up_prune_restore_and_damage(&s3);
    let refused =
        s3.command(&["backup", DEST, "--list"]).env("AWS_SECRET_ACCESS_KEY", "wrong").output().unwrap();
    assert_failed(refused, "0x6f00", "403");
}

#[test]
fn missing_credentials_are_reported_without_a_request() {
    let port = ReservedPort::new();
    let mut command = tidemark();
    isolate(&mut command, &port).env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
    assert_failed(command.args(["backup", DEST, "--list"]).output().unwrap(), "0x6f79", "no S3 credentials");
}
