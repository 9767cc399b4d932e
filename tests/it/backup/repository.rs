//! `tidemark backup` and `tidemark restore` with a directory. The `backup` crate tests every fault in detail.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use crate::support::{Server, tidemark};

pub(super) const SETUP: &str = "CREATE DATABASE d VGROUPS 2; CREATE TABLE d.t (ts TIMESTAMP, v INT); \
    INSERT INTO d.t VALUES (NOW - 2s, 1) (NOW - 1s, 2); FLUSH DATABASE d";
pub(super) const MORE: &str = "INSERT INTO d.t VALUES (NOW, 3)";

/// Returns stdout.
#[track_caller]
pub(super) fn succeeded(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
pub(super) fn assert_failed(output: Output, code: &str, text: &str) {
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains(&format!("error[{code}]")) && stderr.contains(text), "{stderr}");
}

/// Replaces the server's directory by what `restore` makes of that path, and returns the sum of the values.
pub(super) fn sum_after_restore(server: &mut Server, restore: impl FnOnce(&str) -> Output) -> String {
    server.kill();
    fs::remove_dir_all(server.data_dir()).unwrap();
    assert!(succeeded(restore(text(&server.data_dir()))).starts_with("restored "));
    server.start_again();
    server.sql("SELECT SUM(v) FROM d.t").lines().last().unwrap().to_owned()
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn offline(args: &[&str]) -> Output {
    tidemark().args(args).output().unwrap()
}

fn entries(dir: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn backups_are_incremental_and_can_be_listed_chosen_and_pruned() {
    let mut server = Server::start();
    server.sql(SETUP);
    let dest = server.scratch().join("backups");
    let [objects, manifests] = ["objects", "manifests"].map(|dir| dest.join(dir));
    let dest = text(&dest);

    let first = server.run("backup", &[dest]);
    assert!(String::from_utf8_lossy(&first.stderr).contains("(100%)"), "{first:?}");
    assert!(succeeded(first).starts_with("backup 000001-"));
    let stored = entries(&objects).len();
    succeeded(server.run("backup", &[dest]));
    assert!(entries(&objects).len() - stored < stored / 2);
    server.sql(MORE);
    assert!(succeeded(server.run("backup", &[dest, "--keep", "2"])).contains("removed 1 old backup,"));
    assert_eq!(entries(&manifests).len(), 2);

    let listed = succeeded(offline(&["backup", dest, "--list", "-o", "csv"]));
    let numbers: Vec<_> = listed.lines().map(|line| &line[..7]).collect();
    assert_eq!(numbers, ["id,time", "000002-", "000003-"]);
    assert_eq!(succeeded(offline(&["backup", dest, "--verify"])).matches(" ok\n").count(), 2);

    assert_eq!(sum_after_restore(&mut server, |dir| offline(&["restore", dest, "--data-dir", dir])), "6");
    assert_failed(server.run("backup", &[dest]), "0x6f79", "another server");
    let older = |dir: &str| offline(&["restore", dest, "--data-dir", dir, "--backup", "2"]);
    assert_eq!(sum_after_restore(&mut server, older), "3");
}

#[test]
fn a_damaged_backup_is_refused_with_the_name_of_the_file_and_creates_nothing() {
    let server = Server::start();
    server.sql(SETUP);
    let [dest, target] = ["backups", "restored"].map(|name| server.scratch().join(name));
    succeeded(server.run("backup", &[text(&dest)]));
    let before = entries(server.scratch());

    let first = |dir| entries(&dest.join(dir)).pop_first().unwrap();
    for file in [dest.join("tidemark-backup.json"), first("manifests"), first("objects")] {
        let original = fs::read(&file).unwrap();
        let mut flipped = original.clone();
        flipped[original.len() / 2] ^= 1;
        fs::write(&file, flipped).unwrap();
        assert_failed(offline(&["restore", text(&dest), "--data-dir", text(&target)]), "0x6f78", text(&file));
        assert_failed(offline(&["backup", text(&dest), "--verify"]), "0x6f78", text(&file));
        assert_eq!(entries(server.scratch()), before);
        fs::write(&file, original).unwrap();
    }
}

#[test]
fn wrong_destinations_and_targets_are_refused() {
    let server = Server::start();
    let [dest, target, data] = ["backups", "restored", "data"].map(|name| server.scratch().join(name));
    let [dest, target, data] = [text(&dest), text(&target), text(&data)];

    assert_failed(offline(&["restore", dest, "--data-dir", target]), "0x6f7a", dest);
    assert_failed(server.run("backup", &[data]), "0x6f79", "not a backup");
    assert_failed(server.run("backup", &["gs://bucket"]), "0x6f79", "gs://");
    assert!(!Path::new(dest).exists() && !Path::new(target).exists());

    succeeded(server.run("backup", &[dest]));
    assert_failed(offline(&["restore", dest, "--data-dir", data]), "0x6f7c", "not empty");
    assert_failed(offline(&["restore", dest, "--data-dir", target, "--backup", "7"]), "0x6f7a", "backup=7");
}

#[test]
fn a_killed_backup_and_concurrent_backups_leave_a_valid_repository() {
    let mut server = Server::start();
    server.sql(SETUP);
    let dest = server.scratch().join("backups");
    let dest = text(&dest);
    succeeded(server.run("backup", &[dest]));
    server.sql(MORE);
    let spawn = || {
        let mut command = tidemark();
        command.args(["backup", dest, "--keep", "1", "-h", server.address()]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };

    // The first output on stderr announces the transfer.
    let mut killed = spawn();
    std::io::Read::read_exact(killed.stderr.as_mut().unwrap(), &mut [0]).unwrap();
    killed.kill().unwrap();
    killed.wait().unwrap();
    succeeded(offline(&["backup", dest, "--verify"]));

    for run in [spawn(), spawn()] {
        succeeded(run.wait_with_output().unwrap());
    }
    assert_eq!(sum_after_restore(&mut server, |dir| offline(&["restore", dest, "--data-dir", dir])), "6");
}

#[test]
fn a_server_refuses_a_volume_until_an_interrupted_restore_is_repeated() {
    let mut server = Server::start();
    server.sql(SETUP);
    let (dest, volume) = (server.scratch().join("backups"), server.data_dir());
    succeeded(server.run("backup", &[text(&dest)]));
    server.kill();
    fs::remove_dir_all(&volume).unwrap();
    fs::create_dir_all(volume.join("lost+found")).unwrap();
    let staging = backup::Staging::new(&volume).unwrap();
    let left = staging.path().join("mnode");
    let refusal = server.try_start_again().unwrap_err();
    assert!(refusal.contains("error[0x6f03]"), "{refusal}");
    drop(staging);

    fs::create_dir_all(left).unwrap();
    let refusal = server.try_start_again().unwrap_err();
    assert!(refusal.contains("a restore into this directory was interrupted"), "{refusal}");
    succeeded(offline(&["restore", text(&dest), "--data-dir", text(&volume)]));
    server.start_again();
    assert_eq!(server.sql("SELECT SUM(v) FROM d.t").lines().last(), Some("3"));
}
