//! The backups of a release, and those of the current format, are listed, verified and restored.

use super::fixture::{Fixture, WITHOUT_EXECUTOR, verify};
use crate::support::{Server, has_compressed_segment, tidemark};

/// A stopped server without a data directory, and the path of a fresh copy of the backups.
fn unpack(fixture: &Fixture) -> (Server, String) {
    let mut server = Server::start_with(&WITHOUT_EXECUTOR);
    server.kill();
    std::fs::remove_dir_all(server.data_dir()).unwrap();
    fixture.extract("backups.tar.gz", server.scratch());
    let backups = server.scratch().join("backups").to_str().unwrap().to_owned();
    (server, backups)
}

/// Runs `tidemark ARGS..`, which must succeed, and returns stdout.
fn run(args: &[&str]) -> String {
    let output = tidemark().args(args).output().unwrap();
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn assert_restores(fixture: &Fixture, args: &[&str], answers: &str) -> Server {
    let (mut server, backups) = unpack(fixture);
    let dir = server.data_dir();
    let restore = ["restore", backups.as_str(), "--data-dir", dir.to_str().unwrap()];
    run(&[restore.as_slice(), args].concat());
    verify(&server).unwrap();
    server.start_again();
    fixture.assert_answers_in(answers, &server, "sql");
    assert!(server.terminate().success());
    verify(&server).unwrap();
    server
}

#[test]
fn backups_are_listed_and_intact() {
    for name in ["format-9-services", "format-10", "format-11", "format-12", "format-13"] {
        assert_listed_and_intact(&Fixture::named(name));
    }
}

fn assert_listed_and_intact(fixture: &Fixture) {
    let dir = tempfile::tempdir().unwrap();
    fixture.extract("backups.tar.gz", dir.path());
    let path = dir.path().join("backups");
    let backups = path.to_str().unwrap();
    assert_eq!(
        run(&["backup", backups, "--list", "-o", "csv"]).replace('\r', ""),
        fixture.read("backups.csv")
    );
    let report = run(&["backup", backups, "--verify"]);
    assert_eq!(report.split_whitespace().filter(|word| *word == "ok").count(), 2, "{report}");
}

#[test]
fn full_backup_of_format_9_is_restored() {
    assert_restores(&Fixture::named("format-9-services"), &["--backup", "1"], "answers-full.txt");
}

#[test]
fn incremental_backup_of_format_9_is_restored() {
    assert_restores(&Fixture::named("format-9-services"), &[], "answers.txt");
}

#[test]
fn backups_of_format_9_are_restored_to_a_point_in_time() {
    let fixture = Fixture::named("format-9-services");
    assert_restores(&fixture, &["--until", fixture.read("between.txt").trim()], "answers-full.txt");
}

#[test]
fn full_backup_of_format_10_is_restored() {
    assert_restores(&Fixture::named("format-10"), &["--backup", "1"], "answers-full.txt");
}

#[test]
fn incremental_backup_of_format_10_is_restored() {
    assert_restores(&Fixture::named("format-10"), &[], "answers-last.txt");
}

#[test]
fn incremental_backups_of_formats_11_to_13_are_restored() {
    for fixture in ["format-11", "format-12", "format-13"].map(Fixture::named) {
        let mut server = assert_restores(&fixture, &[], "answers-last.txt");
        assert!(has_compressed_segment(&server.data_dir().join("vnode")));
        server.start_again();
        fixture.assert_answers(&server, "subscribe\taway_");
    }
}
