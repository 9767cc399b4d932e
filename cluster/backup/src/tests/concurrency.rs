//! Several commands on one destination.

use super::*;

#[tokio::test]
async fn a_backup_that_overtakes_another_does_not_prune_under_it() {
    let dir = TempDir::new().unwrap();
    for repository in both(&dir) {
        let begin_slowly = async {
            back_up(&repository, &Server::second()).await.unwrap();
            assert_eq!(repository.prune(ONE).await.unwrap(), None);
            Ok(Server::first())
        };
        repository.back_up(begin_slowly, Mode::Incremental, &()).await.unwrap();

        // Both have the same number, and the later snapshot is the newer one.
        let ids = repository.ids().await.unwrap();
        assert_eq!(restore(&repository, ids[0]).await.unwrap(), Server::first().files);
        assert_eq!(restore(&repository, ids[1]).await.unwrap(), Server::second().files);
        assert!(repository.ids_up_to("1").await.unwrap_err().message().contains("several"));
        assert_eq!(repository.ids_up_to(&ids[0].to_string()).await.unwrap(), [ids[0]]);
        assert_eq!(repository.prune(ONE).await.unwrap().unwrap().backups, 1);
    }
}

#[tokio::test]
async fn a_backup_waits_for_pruning() {
    let dir = TempDir::new().unwrap();
    for repository in both(&dir) {
        let pruning = repository.store.try_lock(LockMode::Exclusive).await.unwrap().unwrap();
        assert!(repository.store.try_lock(LockMode::Shared).await.unwrap().is_none());
        let server = Server::first();
        let (created, released) = tokio::join!(back_up(&repository, &server), pruning.release());
        released.unwrap();
        assert_eq!(created.unwrap().backup.id().number, 1);
    }
}

#[tokio::test]
async fn a_backup_whose_lease_expired_writes_no_manifest() {
    let mut bucket = bucket();
    bucket.lease_ms = i64::MIN;
    let repository = repository(bucket);
    let first = back_up(&repository, &Server::first()).await.unwrap().backup.id();
    let stall = async {
        assert!(repository.prune(ONE).await.unwrap().is_some());
        Ok(Server::second())
    };
    let error = repository.back_up(stall, Mode::Incremental, &()).await.unwrap_err();
    assert_eq!(error.code(), Code::BackupLocked);
    assert_eq!(repository.ids().await.unwrap(), [first]);
}

#[tokio::test]
async fn a_lock_that_cannot_be_deleted_is_reported_and_fails_no_backup() {
    let repository = repository(bucket_in(Memory { refuses_deletes: true, ..Memory::default() }));
    let error = back_up(&repository, &Server::first()).await.unwrap().lock_error.unwrap();
    assert!(error.message().contains("stays for 300 s") && error.message().contains("denied"), "{error}");
    assert_eq!(restore_newest(&repository).await.unwrap(), Server::first().files);
    assert!(repository.prune(ONE).await.unwrap_err().message().contains("denied"));
}
