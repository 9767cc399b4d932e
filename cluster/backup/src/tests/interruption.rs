//! A run that stops at any step, with or without a power loss, leaves a valid repository.

use std::sync::Mutex;

use super::*;
use crate::store::{Entry, Lock};

/// Fails every operation from a given one on, and remembers which changes a power loss could undo.
struct Failing {
    inner: Bucket,
    steps_left: AtomicUsize,
    /// Names with their earlier content, oldest first.
    unsynced: Mutex<Vec<(String, Option<Bytes>)>>,
}

impl Failing {
    fn step(&self) -> Result<()> {
        let stepped =
            self.steps_left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        stepped.map(drop).map_err(|_| Error::of(Code::Io))
    }

    async fn change(&self, name: &str) -> Result<()> {
        self.step()?;
        let before = self.inner.get(name, u64::MAX).await?;
        self.unsynced.lock().unwrap().push((name.to_owned(), before));
        Ok(())
    }

    /// Undoes the unsynced changes in one directory, as if only the others had reached the disk.
    async fn lose_power(&self, dir: &str) {
        let unsynced = std::mem::take(&mut *self.unsynced.lock().unwrap());
        for (name, before) in unsynced.into_iter().rev().filter(|(name, _)| dir_of(name) == dir) {
            match before {
                Some(content) => self.inner.put(&name, vec![content]).await.unwrap(),
                None => self.inner.delete(vec![name]).await.unwrap(),
            }
        }
    }
}

fn dir_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(dir, _)| dir)
}

#[async_trait]
impl Store for Failing {
    fn locate(&self, name: &str) -> String {
        self.inner.locate(name)
    }

    async fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        self.step()?;
        self.inner.list(dir).await
    }

    async fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>> {
        self.step()?;
        self.inner.get(name, bytes_max).await
    }

    async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<()> {
        self.change(name).await?;
        self.inner.put(name, parts).await
    }

    async fn delete(&self, names: Vec<String>) -> Result<()> {
        for name in names {
            self.change(&name).await?;
            self.inner.delete(vec![name]).await?;
        }
        Ok(())
    }

    async fn sync(&self, dir: &str) -> Result<()> {
        self.step()?;
        self.unsynced.lock().unwrap().retain(|(name, _)| dir_of(name) != dir);
        Ok(())
    }

    async fn try_lock(&self, mode: LockMode) -> Result<Option<Box<dyn Lock>>> {
        self.step()?;
        self.inner.try_lock(mode).await
    }
}

/// Takes two backups and prunes the first, within `steps` operations. Returns whether they were enough.
async fn interrupt(steps: usize, lost_dir: Option<&str>) -> bool {
    let servers = [Server::first(), Server::second()];
    let bucket = bucket();
    let failing =
        Arc::new(Failing { inner: bucket.clone(), steps_left: steps.into(), unsynced: Mutex::default() });
    let interrupted = Repository { store: failing.clone(), object_bytes: OBJECT_BYTES };
    let mut acknowledged = None;
    for server in &servers {
        acknowledged =
            back_up(&interrupted, server).await.map(|created| created.backup.id()).ok().or(acknowledged);
    }
    let is_finished = interrupted.prune(ONE).await.is_ok();
    if let Some(dir) = lost_dir {
        failing.lose_power(dir).await;
    }

    // Every backup that is visible is whole, and the acknowledged one is not lost.
    let repository = repository(bucket);
    let ids = match repository.ids().await {
        Err(error) if error.code() == Code::BackupNotFound => Vec::new(),
        ids => ids.unwrap(),
    };
    assert!(ids.last() >= acknowledged.as_ref(), "steps={steps} lost={lost_dir:?}");
    for id in ids {
        let server = servers.iter().find(|server| server.listing.taken_ns == id.taken_ns).unwrap();
        assert_eq!(restore(&repository, id).await.unwrap(), server.files, "steps={steps} lost={lost_dir:?}");
    }

    // The next runs store nothing twice, and pruning leaves only what the last one needs.
    let last = back_up(&repository, &servers[1]).await.unwrap();
    assert!(stored_object_bytes(&repository).await <= 57 + 17 + 14);
    repository.prune(ONE).await.unwrap().unwrap();
    assert_eq!(stored_object_bytes(&repository).await, last.backup.bytes());
    assert!(repository.verify(&()).await.unwrap().damage.is_empty());
    is_finished
}

#[tokio::test]
async fn an_interruption_at_any_step_leaves_only_valid_backups() {
    let sweeps = [None, Some(""), Some(MANIFESTS), Some(OBJECTS)].map(|lost_dir| async move {
        let mut steps = 0;
        while !interrupt(steps, lost_dir).await {
            steps += 1;
        }
        assert!(steps > 40, "{steps}");
    });
    futures::future::join_all(sweeps).await;
}

#[tokio::test]
async fn bytes_of_a_file_that_the_server_found_damaged_are_not_reused() {
    let repository = repository(bucket());
    let mut damaged = Server::new(1, &[("data/1", &[9; 320])]);
    damaged.damaged = Some("data/1");
    assert_eq!(back_up(&repository, &damaged).await.unwrap_err().code(), Code::Damaged);
    assert!(stored_object_bytes(&repository).await > 0);
    assert_eq!(repository.ids().await.unwrap_err().code(), Code::BackupNotFound);

    let repaired = Server::new(2, &[("data/1", &[1; 320])]);
    back_up(&repository, &repaired).await.unwrap();
    assert_eq!(restore_newest(&repository).await.unwrap(), repaired.files);
}

#[tokio::test]
async fn a_file_of_another_length_than_listed_fails_the_backup() {
    for listed in [0, 19, 21] {
        let mut server = Server::new(1, &[("f", &[1; 20])]);
        server.listing.files[0].len = listed;
        let error = back_up(&repository(bucket()), &server).await.unwrap_err();
        assert!(error.message().contains("20 bytes instead of"), "{error}");
    }
}
