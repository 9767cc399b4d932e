//! Damage to any file is refused with its name, and does not spread to later backups.

use super::*;

/// Missing, empty, shorter, longer, and with one bit flipped.
fn damaged_forms(content: &[u8]) -> [Option<Vec<u8>>; 5] {
    let mut flipped = content.to_vec();
    flipped[content.len() / 2] ^= 1;
    [None, Some(Vec::new()), Some(content[1..].to_vec()), Some([content, b"\n"].concat()), Some(flipped)]
}

async fn content(repository: &Repository, name: &str) -> Vec<u8> {
    repository.store.get(name, u64::MAX).await.unwrap().unwrap().to_vec()
}

#[tokio::test]
async fn damage_to_any_file_is_refused_with_its_name() {
    let dir = TempDir::new().unwrap();
    for repository in both(&dir) {
        back_up(&repository, &Server::first()).await.unwrap();
        for name in stored_names(&repository).await {
            let original = content(&repository, &name).await;
            for form in damaged_forms(&original).into_iter().filter(|form| form.as_ref() != Some(&original)) {
                overwrite(&repository, &name, form).await;
                let verification = repository.verify(&()).await.unwrap();
                assert_eq!(verification.intact.is_empty(), name != HEADER, "{name}");
                let [found] = <[Error; 1]>::try_from(verification.damage).unwrap();
                for error in [found, restore_newest(&repository).await.unwrap_err()] {
                    assert_eq!(error.code(), Code::BackupDamaged);
                    assert!(error.message().contains(&repository.store.locate(&name)), "{error}");
                }
            }
            overwrite(&repository, &name, Some(original)).await;
        }
        assert_eq!(restore_newest(&repository).await.unwrap(), Server::first().files);
    }
}

#[tokio::test]
async fn the_next_backup_does_not_rely_on_a_damaged_file() {
    // The header, the manifest and five objects.
    for file in 0..7 {
        for form in 0..5 {
            let repository = repository(bucket());
            back_up(&repository, &Server::first()).await.unwrap();
            let name = stored_names(&repository).await.swap_remove(file);
            let damaged = damaged_forms(&content(&repository, &name).await)[form].clone();
            overwrite(&repository, &name, damaged).await;
            // Only a full backup reads an object that has the right length.
            let mode = if form == 4 && name.starts_with(OBJECTS) { Mode::Full } else { Mode::Incremental };
            repository.back_up(ready(Ok(Server::second())), mode, &()).await.unwrap();
            assert_eq!(restore_newest(&repository).await.unwrap(), Server::second().files, "{name} {form}");
        }
    }
}

#[tokio::test]
async fn an_older_backup_survives_damage_to_the_newest_and_is_not_pruned() {
    let repository = repository(bucket());
    let first = back_up(&repository, &Server::first()).await.unwrap().backup.id();
    let second = back_up(&repository, &Server::second()).await.unwrap().backup.id();
    for form in [Some(b"{}".to_vec()), Some(content(&repository, &first.path()).await), None] {
        overwrite(&repository, &second.path(), form).await;
        assert_eq!(restore_newest(&repository).await.unwrap_err().code(), Code::BackupDamaged);
        assert_eq!(repository.prune(ONE).await.unwrap_err().code(), Code::BackupDamaged);
        assert_eq!(repository.verify(&()).await.unwrap().intact, [first]);
        assert_eq!(restore(&repository, first).await.unwrap(), Server::first().files);
    }
}

#[tokio::test]
async fn a_path_outside_the_data_directory_is_refused() {
    let repository = repository(bucket());
    back_up(&repository, &Server::new(1, &[("../outside", b"x")])).await.unwrap();
    let error = restore_newest(&repository).await.unwrap_err();
    assert!(error.message().contains("invalid path"), "{error}");
}
