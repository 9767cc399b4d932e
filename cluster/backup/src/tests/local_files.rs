//! File modes, leftovers and the target of a restore.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};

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
fn a_restore_replaces_nothing() {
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
    fs::create_dir_all(target.join(".restoring/left")).unwrap();
    let staging = Staging::new(&link).unwrap();
    fs::write(staging.path().join("file"), "restored").unwrap();
    staging.publish().unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"restored");
    assert_eq!(fs::read_dir(&target).unwrap().count(), 1);
}

#[test]
fn an_empty_directory_is_filled_in_place_and_locked_meanwhile() {
    let dir = TempDir::new().unwrap();
    let target = dir.path().join("volume");
    fs::create_dir_all(target.join("lost+found")).unwrap();
    let inode = target.metadata().unwrap().ino();
    let count = |dir: &Path| fs::read_dir(dir).unwrap().count();
    let staged = || {
        let staging = Staging::new(&target).unwrap();
        fs::write(staging.path().join("FORMAT"), "restored").unwrap();
        fs::create_dir(staging.path().join("mnode")).unwrap();
        staging
    };

    let staging = staged();
    assert_eq!(count(dir.path()), 1);
    assert!(Staging::new(&target).unwrap_err().message().contains("another restore or a server"));
    fs::write(target.join("FORMAT"), "mine").unwrap();
    assert_eq!(staging.publish().unwrap_err().code(), Code::RestoreTarget);
    assert_eq!((fs::read(target.join("FORMAT")).unwrap(), count(&target)), (b"mine".to_vec(), 2));

    fs::remove_file(target.join("FORMAT")).unwrap();
    staged().publish().unwrap();
    assert_eq!((fs::read(target.join("FORMAT")).unwrap(), count(&target)), (b"restored".to_vec(), 3));
    assert_eq!(target.metadata().unwrap().ino(), inode);
}

#[tokio::test]
async fn an_unreadable_object_damages_only_the_backups_that_use_it() {
    let dir = TempDir::new().unwrap();
    let repository = repository(Directory::new(dir.path().to_owned()));
    let first = back_up(&repository, &Server::first()).await.unwrap().backup;
    let second = back_up(&repository, &Server::second()).await.unwrap().backup;
    let shared = first.0.objects.concat();
    let own = second.0.objects.concat().into_iter().find(|object| !shared.contains(object)).unwrap();
    fs::remove_file(dir.path().join(own.path())).unwrap();
    fs::create_dir(dir.path().join(own.path())).unwrap();
    let verification = repository.verify(&()).await.unwrap();
    assert_eq!((verification.intact, verification.damaged), (vec![first.id()], vec![second.id()]));
}
