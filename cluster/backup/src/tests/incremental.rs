//! What a later backup reuses, and what pruning removes.

use super::*;
use crate::Pruned;

#[tokio::test]
async fn a_later_backup_stores_only_what_changed_and_pruning_keeps_what_it_uses() {
    let dir = TempDir::new().unwrap();
    for repository in both(&dir) {
        assert_eq!(repository.ids().await.unwrap_err().code(), Code::BackupNotFound);
        let first = back_up(&repository, &Server::first()).await.unwrap();
        assert_eq!(first.written_bytes, 57);

        // `data/1` is not read, and the first piece of the WAL is not written.
        let server = Server::second();
        let second = back_up(&repository, &server).await.unwrap();
        assert_eq!((server.reads.load(Ordering::Relaxed), second.written_bytes), (3, 17 + 14));
        assert_eq!(restore(&repository, first.backup.id()).await.unwrap(), Server::first().files);
        assert_eq!(repository.ids_up_to("1").await.unwrap(), [first.backup.id()]);
        assert_eq!(repository.ids_up_to("3").await.unwrap_err().code(), Code::BackupNotFound);

        overwrite(&repository, "objects/notes.txt", Some(Vec::new())).await;
        assert_eq!(repository.prune(ONE).await.unwrap(), Some(Pruned { backups: 1, bytes: 5 + 4 }));
        assert_eq!(repository.ids().await.unwrap(), [second.backup.id()]);
        assert_eq!(restore_newest(&repository).await.unwrap(), server.files);
        assert!(stored_names(&repository).await.contains(&"objects/notes.txt".to_owned()));
    }
}

#[tokio::test]
async fn different_bytes_with_the_same_checksum_are_not_reused() {
    let sealed = |body: &[u8]| [body, &crc32fast::hash(body).to_le_bytes()].concat();
    let (old, new) = (sealed(b"old"), sealed(b"new"));
    assert_eq!(crc32fast::hash(&old), crc32fast::hash(&new));
    let repository = repository(bucket());
    let first = back_up(&repository, &Server::new(1, &[("end", &old)])).await.unwrap();
    back_up(&repository, &Server::new(2, &[("end", &new)])).await.unwrap();
    assert_eq!(restore(&repository, first.backup.id()).await.unwrap()["end"], old);
    assert_eq!(restore_newest(&repository).await.unwrap()["end"], new);
}

#[tokio::test]
async fn the_newest_backup_is_the_last_one_even_if_the_clock_went_back() {
    let repository = repository(bucket());
    back_up(&repository, &Server::second()).await.unwrap();
    back_up(&repository, &Server::first()).await.unwrap();
    assert_eq!(restore_newest(&repository).await.unwrap(), Server::first().files);
}

#[tokio::test]
async fn other_files_and_other_servers_are_refused() {
    let dir = TempDir::new().unwrap();
    for repository in both(&dir) {
        overwrite(&repository, "photos/cat.jpg", Some(vec![1])).await;
        let error = back_up(&repository, &Server::first()).await.unwrap_err();
        assert!(error.code() == Code::BackupDestination && error.message().contains("photos"), "{error}");
    }
    let repository = repository(bucket());
    back_up(&repository, &Server::first()).await.unwrap();
    let mut other = Server::second();
    other.listing.server = "b".to_owned();
    let error = back_up(&repository, &other).await.unwrap_err();
    assert!(error.message().contains("another server"), "{error}");
    assert_eq!(stored_object_bytes(&repository).await, 57);
}

/// The bytes that format 1 writes must stay readable.
#[tokio::test]
async fn format_1_is_readable() {
    let repository = repository(bucket());
    for (name, content) in [
        (HEADER, r#"{"crc32":"1332df80","format":1,"content":{"newest":{"number":1,"taken_ns":10}}}"#),
        (
            "manifests/000001-10.json",
            concat!(
                r#"{"crc32":"e12ea22a","format":1,"content":{"id":{"number":1,"taken_ns":10},"#,
                r#""listing":{"server":"a","release":"0.1.0","format":8,"taken_ns":10,"#,
                r#""groups":[{"id":0}],"files":[{"path":"f","len":3,"identity":null}]},"#,
                r#""objects":[["0000000000000001-3-352441c2-1-0000000000000002"]]}}"#
            ),
        ),
    ] {
        overwrite(&repository, name, Some(format!("{content}\n").into_bytes())).await;
    }
    overwrite(&repository, "objects/0000000000000001-3-352441c2-1-0000000000000002", Some(b"abc".to_vec()))
        .await;
    assert_eq!(restore_newest(&repository).await.unwrap()["f"], b"abc");
}
