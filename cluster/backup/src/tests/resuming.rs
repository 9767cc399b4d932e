//! What a backup need not fetch again.

use std::sync::atomic::AtomicU64;

use model::backup::Database;

use super::*;

/// The snapshot of a replica with data files. As a real server does, it checks only a read from the start.
#[derive(Clone, Default)]
pub(super) struct Replica {
    pub listing: Listing,
    pub files: Files,
    pub fetched: Arc<AtomicU64>,
    /// Every read fails once so many bytes were fetched.
    pub fails_after: Option<u64>,
    /// The index of a file and of its wrong byte.
    pub damage: Option<(usize, usize)>,
}

impl Replica {
    pub(super) fn new(taken_ns: i64) -> Self {
        let databases = vec![Database { name: "d".to_owned(), vgroups: vec![2, 3] }];
        let listing = Listing { server: "a".to_owned(), taken_ns, databases, ..Listing::default() };
        Self { listing, ..Self::default() }
    }

    pub(super) fn with_data(self, vgroup: u32, name: &str, bytes: &[u8]) -> Self {
        let identity = format!("{name}.parquet-{}-{:08x}-00000000", bytes.len(), crc32fast::hash(bytes));
        self.with(format!("vnode/{vgroup}/data/{name}.parquet"), identity, bytes)
    }

    pub(super) fn with(mut self, path: String, identity: String, bytes: &[u8]) -> Self {
        self.listing.files.push(File {
            path: path.clone(),
            len: bytes.len() as u64,
            identity: Some(identity),
        });
        self.files.insert(path, bytes.to_vec());
        self
    }

    /// Also returns the bytes that the run has fetched.
    pub(super) async fn back_up(&self, repository: &Repository, mode: Mode) -> (Result<Created>, u64) {
        let source = Self { fetched: Arc::default(), ..self.clone() };
        let fetched = Arc::clone(&source.fetched);
        let created = repository.back_up(ready(Ok(source)), mode, &()).await;
        (created, fetched.load(Ordering::Relaxed))
    }

    /// Checks that the new backup restores, and returns the fetched bytes.
    async fn complete(&self, repository: &Repository) -> u64 {
        let (created, fetched) = self.back_up(repository, Mode::Incremental).await;
        assert_eq!(restore(repository, created.unwrap().backup.id()).await.unwrap(), self.files);
        fetched
    }
}

#[async_trait]
impl Source for Replica {
    fn listing(&self) -> &Listing {
        &self.listing
    }

    async fn read(&self, file: usize, offset: u64, len: u64) -> Result<BoxStream<'static, Result<Bytes>>> {
        let mut bytes = self.files[&self.listing.files[file].path].clone();
        assert_eq!(offset + len, bytes.len() as u64);
        let damage = self.damage.filter(|(damaged, _)| *damaged == file);
        if let Some((_, position)) = damage {
            bytes[position] ^= 1;
        }
        let rest = bytes[usize::try_from(offset).unwrap()..].chunks(7);
        let mut chunks: Vec<Result<Bytes>> = rest.map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        if damage.is_some() && offset == 0 {
            chunks.push(Err(Error::of(Code::Damaged)));
        }
        let (fetched, limit) = (Arc::clone(&self.fetched), self.fails_after.unwrap_or(u64::MAX));
        let send = move |chunk: Result<Bytes>| -> Result<Bytes> {
            let chunk = chunk?;
            if fetched.fetch_add(chunk.len() as u64, Ordering::Relaxed) >= limit {
                return Err(Error::of(Code::ColdStoreUnavailable));
            }
            Ok(chunk)
        };
        Ok(stream::iter(chunks).map(send).boxed())
    }
}

/// What the readers, the queue and the writers can hold when a run fails.
pub(super) const IN_FLIGHT_BYTES: u64 = 9 * OBJECT_BYTES as u64;

fn bytes(len: usize) -> Vec<u8> {
    (0..=250_u8).cycle().take(len).collect()
}

#[tokio::test]
async fn equal_data_files_are_fetched_once_whatever_their_names() {
    let repository = repository(bucket());
    let (same, other) = (bytes(100), [7; 100]);
    let split = Replica::new(1).with_data(2, "7_-3_9", &same).with_data(3, "7_-3_9", &same);
    assert_eq!(split.complete(&repository).await, 100);
    assert_eq!(Replica::new(2).with_data(2, "7_-3_11_12", &same).complete(&repository).await, 0);
    // Its objects are found without a recent manifest.
    for taken_ns in 3..20 {
        Replica::new(taken_ns).with_data(2, "7_-3_9", &other).complete(&repository).await;
    }
    assert_eq!(Replica::new(20).with_data(2, "7_-3_9", &same).complete(&repository).await, 0);
    assert_eq!(stored_object_bytes(&repository).await, 200);
}

#[tokio::test]
async fn a_failed_run_is_resumed_within_a_file() {
    let repository = repository(bucket());
    let replica = Replica::new(1).with_data(2, "7_0_1", &bytes(1_000));
    let failing = Replica { fails_after: Some(800), ..replica.clone() };
    failing.back_up(&repository, Mode::Incremental).await.0.unwrap_err();
    assert!(replica.complete(&repository).await <= 200 + IN_FLIGHT_BYTES);
}

#[tokio::test]
async fn damage_on_either_side_of_a_resumption_is_found() {
    for position in [5, 990] {
        let repository = repository(bucket());
        let intact = Replica::new(2).with_data(2, "7_0_1", &bytes(1_000));
        let mut damaged = Replica { damage: Some((0, position)), ..intact.clone() };
        damaged.listing.taken_ns = 1;
        let failing = Replica { fails_after: Some(500), ..damaged.clone() };
        failing.back_up(&repository, Mode::Incremental).await.0.unwrap_err();
        let created = damaged.back_up(&repository, Mode::Incremental).await.0.unwrap();
        assert_eq!(created.backup.listing().missing.len(), 1);
        intact.complete(&repository).await;
    }
}

#[tokio::test]
async fn a_damaged_file_costs_no_other_vgroup_that_shares_it() {
    let repository = repository(bucket());
    let split = Replica::new(1).with_data(2, "7_0_1", &bytes(100)).with_data(3, "7_0_1", &bytes(100));
    let damaged = Replica { damage: Some((0, 20)), ..split };
    let id = damaged.back_up(&repository, Mode::Incremental).await.0.unwrap().backup.id();
    let expected = Files::from([("vnode/3/data/7_0_1.parquet".to_owned(), bytes(100))]);
    assert_eq!(restore(&repository, id).await.unwrap(), expected);
}

#[tokio::test]
async fn pruning_spares_what_a_partial_backup_has_copied_of_its_missing_vgroup() {
    let repository = repository(bucket());
    let replica =
        |taken_ns| Replica::new(taken_ns).with_data(2, "7_0_1", &bytes(500)).with_data(2, "7_1_1", &[1; 10]);
    for taken_ns in 1..4_u8 {
        let changing = replica(taken_ns.into()).with_data(3, "8_0_1", &[taken_ns; 30]);
        Replica { damage: Some((1, 0)), ..changing }.back_up(&repository, Mode::Incremental).await.0.unwrap();
        repository.prune(ONE).await.unwrap().unwrap();
        assert_eq!(stored_object_bytes(&repository).await, 500 + 30);
    }
    assert_eq!(replica(4).complete(&repository).await, 10);
    repository.prune(ONE).await.unwrap().unwrap();
    assert_eq!(stored_object_bytes(&repository).await, 510);
}

/// Earlier releases name every object after its path, as this one does without an identity.
#[tokio::test]
async fn the_objects_of_earlier_releases_are_reused() {
    let repository = repository(bucket());
    let old = Replica::new(1).with_data(2, "7_0_1", &bytes(100));
    let mut unknown = old.clone();
    unknown.listing.files[0].identity = None;
    let mut manifest = unknown.back_up(&repository, Mode::Incremental).await.0.unwrap().backup.0;
    manifest.listing = old.listing;
    let encoded = crate::format::encode(crate::format::FORMAT, &manifest).unwrap();
    overwrite(&repository, &manifest.id.path(), Some(encoded)).await;

    Replica::new(2).complete(&repository).await;
    let renamed = Replica::new(3).with_data(2, "7_0_5", &bytes(100));
    assert_eq!(renamed.complete(&repository).await, 0);
    let (created, fetched) = renamed.back_up(&repository, Mode::Full).await;
    assert_eq!((created.unwrap().written_bytes, fetched), (0, 100));
}
