//! Tests of the whole repository against a fake server.

mod concurrency;
mod damage;
mod incremental;
mod interruption;
mod local_files;
mod partial;
mod random_runs;
mod resuming;

use std::collections::BTreeMap;
use std::future::ready;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::backup::{File, Listing};
use model::{Code, Error, Result};
use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt as _, PutPayload};
use s3::Objects;
use tempfile::TempDir;

use crate::format::{HEADER, MANIFESTS, OBJECTS};
use crate::store::bucket::Bucket;
use crate::store::directory::Directory;
use crate::store::{LockMode, Store};
use crate::{BackupId, Created, Extraction, Mode, Repository, Source, Staging};

const OBJECT_BYTES: usize = 16;
const ONE: NonZeroUsize = NonZeroUsize::MIN;

type Files = BTreeMap<String, Vec<u8>>;

/// A snapshot. Files under `data/` have an identity.
#[derive(Clone, Default)]
struct Server {
    listing: Listing,
    files: Files,
    reads: Arc<AtomicUsize>,
    /// Reported after the last byte of this file.
    damaged: Option<&'static str>,
    /// Replaces `Damaged` in that report.
    fault: Option<Code>,
}

impl Server {
    fn new(taken_ns: i64, files: &[(&str, &[u8])]) -> Self {
        let files: Files = files.iter().map(|&(path, bytes)| (path.to_owned(), bytes.to_vec())).collect();
        let entries = files.iter().map(|(path, bytes)| File {
            path: path.clone(),
            len: bytes.len() as u64,
            identity: path.starts_with("data/").then(|| path.clone()),
        });
        let listing =
            Listing { server: "a".to_owned(), taken_ns, files: entries.collect(), ..Listing::default() };
        Self { listing, files, ..Self::default() }
    }

    fn first() -> Self {
        Self::new(10, &[("data/1", &[1; 32]), ("data/2", &[2; 5]), ("empty", &[]), ("wal/0", &[3; 20])])
    }

    /// After a compaction and further writes.
    fn second() -> Self {
        Self::new(20, &[("data/1", &[1; 32]), ("data/3", &[4; 17]), ("empty", &[]), ("wal/0", &[3; 30])])
    }
}

#[async_trait]
impl Source for Server {
    fn listing(&self) -> &Listing {
        &self.listing
    }

    async fn read(&self, file: usize, offset: u64, _len: u64) -> Result<BoxStream<'static, Result<Bytes>>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let path = &self.listing.files[file].path;
        let mut chunks: Vec<_> = self.files[path][usize::try_from(offset).unwrap()..]
            .chunks(7)
            .map(|chunk| Ok(Bytes::copy_from_slice(chunk)))
            .collect();
        if self.damaged == Some(path.as_str()) {
            chunks.push(Err(Error::of(self.fault.unwrap_or(Code::Damaged))));
        }
        Ok(stream::iter(chunks).boxed())
    }
}

fn repository(store: impl Store + 'static) -> Repository {
    Repository { store: Arc::new(store), object_bytes: OBJECT_BYTES }
}

#[derive(Default)]
struct Memory {
    store: InMemory,
    refuses_deletes: bool,
}

#[async_trait]
impl Objects for Memory {
    fn store(&self) -> &dyn ObjectStore {
        &self.store
    }

    async fn write(&self, path: &object_store::path::Path, payload: PutPayload) -> object_store::Result<()> {
        self.store.put(path, payload).await.map(drop)
    }

    async fn remove(&self, paths: Vec<object_store::path::Path>) -> object_store::Result<()> {
        if self.refuses_deletes {
            return Err(object_store::Error::Generic { store: "memory", source: "denied".into() });
        }
        for path in paths {
            self.store.delete(&path).await?;
        }
        Ok(())
    }
}

fn bucket() -> Bucket {
    bucket_in(Memory::default())
}

fn bucket_in(memory: Memory) -> Bucket {
    Bucket::new(Arc::new(memory), "some/prefix".into(), "s3://b/some/prefix".to_owned())
}

/// An empty repository of each kind.
fn both(dir: &TempDir) -> [Repository; 2] {
    [repository(Directory::new(dir.path().join("backups"))), repository(bucket())]
}

async fn back_up(repository: &Repository, server: &Server) -> Result<Created> {
    repository.back_up(ready(Ok(server.clone())), Mode::Incremental, &()).await
}

async fn restore(repository: &Repository, id: BackupId) -> Result<Files> {
    let backup = repository.load(id).await?;
    let paths = || backup.listing().files.iter().map(|file| &file.path);
    let files: Vec<_> = paths()
        .enumerate()
        .map(|(file, path)| Extraction { backup: &backup, file, path: Path::new(path) })
        .collect();
    let dir = TempDir::new().unwrap();
    let staging = Staging::new(&dir.path().join("data"))?;
    repository.extract(&files, &staging, &()).await?;
    Ok(paths().map(|path| (path.clone(), std::fs::read(staging.path().join(path)).unwrap())).collect())
}

async fn restore_newest(repository: &Repository) -> Result<Files> {
    restore(repository, *repository.ids().await?.last().unwrap()).await
}

/// Every file of the repository.
async fn stored_names(repository: &Repository) -> Vec<String> {
    let mut names = vec![HEADER.to_owned()];
    for dir in [MANIFESTS, OBJECTS] {
        names.extend(
            repository.store.list(dir).await.unwrap().iter().map(|entry| format!("{dir}/{}", entry.name)),
        );
    }
    names
}

async fn stored_object_bytes(repository: &Repository) -> u64 {
    repository.store.list(OBJECTS).await.unwrap().iter().filter_map(|entry| entry.len).sum()
}

/// Replaces or deletes a file.
async fn overwrite(repository: &Repository, name: &str, content: Option<Vec<u8>>) {
    let lock = repository.store.try_lock(LockMode::Shared).await.unwrap().unwrap();
    match content {
        Some(content) => repository.store.put(name, vec![content.into()]).await.unwrap(),
        None => repository.store.delete(vec![name.to_owned()]).await.unwrap(),
    }
    lock.release().await.unwrap();
}

#[test]
fn no_module_imports_a_higher_layer() {
    assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
}
