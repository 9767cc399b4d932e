//! File modes, leftovers and the target of a restore.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use super::*;

fn assert_private(path: &Path) {
    let mode = path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode, if path.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_private(&entry.unwrap().path());
    }
}

#[tokio::test]
async fn a_directory_is_private_and_loses_the_partial_files_of_a_killed_run() {
    let dir = TempDir::new().unwrap();
    let root = dir.path().join("new/backups");
    let repository = repository(Directory::new(root.clone()));
    back_up(&repository, &Server::first()).await.unwrap();
    fs::write(root.join(".partial/left"), "x").unwrap();
    back_up(&repository, &Server::second()).await.unwrap();
    assert!(!root.join(".partial/left").exists());
    assert_private(&dir.path().join("new"));
}

#[tokio::test]
async fn a_refused_destination_is_left_untouched() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "x").unwrap();
    for root in [file, dir.path().to_owned()] {
        let error = back_up(&repository(Directory::new(root)), &Server::first()).await.unwrap_err();
        assert_eq!(error.code(), Code::BackupDestination, "{error}");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn a_restore_replaces_nothing_but_an_empty_directory() {
    let dir = TempDir::new().unwrap();
    let [target, file, link] = ["data", "data/file", "link"].map(|name| dir.path().join(name));
    let staging = Staging::new(&target).unwrap();
    assert!(Staging::new(&target).unwrap_err().message().contains("another restore"));

    // A file appears during the restore.
    fs::create_dir(&target).unwrap();
    fs::write(&file, "mine").unwrap();
    assert_eq!(staging.publish().unwrap_err().code(), Code::RestoreTarget);
    for path in [&target, &file] {
        assert_eq!(Staging::new(path).unwrap_err().code(), Code::RestoreTarget);
    }
    assert_eq!(fs::read(&file).unwrap(), b"mine");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);

    // The target is empty and behind a link, and a killed restore has left files.
    fs::remove_file(&file).unwrap();
    symlink(&target, &link).unwrap();
    fs::create_dir_all(dir.path().join(".data.restoring/left")).unwrap();
    let staging = Staging::new(&link).unwrap();
    fs::write(staging.path().join("file"), "restored").unwrap();
    staging.publish().unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"restored");
    assert_eq!(fs::read_dir(&target).unwrap().count(), 1);
}
