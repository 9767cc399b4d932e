//! Random runs, failures, changes of the replica and prunes, against a model of what the repository has.

use std::collections::BTreeSet;

use super::resuming::{IN_FLIGHT_BYTES, Replica};
use super::*;

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }

    fn bytes(&mut self, len_max: u64) -> Vec<u8> {
        (0..20 + self.below(len_max)).map(|_| self.below(256).to_le_bytes()[0]).collect()
    }
}

/// A time bucket, with its data file on each of three replicas.
fn time_bucket(random: &mut Random) -> [Vec<u8>; 3] {
    let common = random.bytes(600);
    [(); 3].map(|()| if random.below(4) == 0 { random.bytes(600) } else { common.clone() })
}

fn total(contents: &BTreeSet<Vec<u8>>) -> u64 {
    contents.iter().map(|bytes| bytes.len() as u64).sum()
}

async fn play(seed: u64) {
    let (repository, mut random) = (repository(bucket()), Random(seed));
    let mut history = Vec::from_iter((0..5).map(|_| time_bucket(&mut random)));
    let segments = [(); 3].map(|()| random.bytes(12));
    let (mut backups, mut source) = (BTreeMap::<BackupId, Files>::new(), 0);
    // Since the last prune: the contents that were kept or wanted, and how much more may be fetched for them.
    let (mut known, mut allowed) = (BTreeSet::<Vec<u8>>::new(), 0_u64);
    for step in 0..25 {
        match random.below(5) {
            0 => history.push(time_bucket(&mut random)),
            1 => history[usize::try_from(random.below(5)).unwrap()] = time_bucket(&mut random),
            2 => source = usize::try_from(random.below(3)).unwrap(),
            _ => {}
        }
        let mut replica =
            Replica::new(step).with("vnode/2/wal/0".to_owned(), format!("wal-{source}"), &segments[source]);
        for (number, files) in history.iter().enumerate() {
            replica = replica.with_data(2, &format!("7_{number}_{source}"), &files[source]);
        }
        let before = total(&known);
        known.extend(replica.files.values().cloned());
        allowed += total(&known) - before;

        replica.fails_after = (random.below(2) == 0).then(|| random.below(800));
        let (created, fetched) = replica.back_up(&repository, Mode::Incremental).await;
        match created {
            Ok(created) => drop(backups.insert(created.backup.id(), replica.files.clone())),
            Err(error) => {
                assert_eq!(error.code(), Code::ColdStoreUnavailable, "seed={seed}");
                allowed += IN_FLIGHT_BYTES.min(fetched);
            }
        }
        assert!(fetched <= allowed, "seed={seed} step={step} fetched={fetched} allowed={allowed}");
        allowed -= fetched;

        if !backups.is_empty() && random.below(4) == 0 {
            let keep = NonZeroUsize::new(1 + usize::try_from(random.below(3)).unwrap()).unwrap();
            repository.prune(keep).await.unwrap().unwrap();
            while backups.len() > keep.get() {
                backups.pop_first();
            }
            (known, allowed) = (backups.values().flat_map(Files::values).cloned().collect(), 0);
            assert_eq!(stored_object_bytes(&repository).await, total(&known), "seed={seed} step={step}");
        }
        assert_eq!(repository.listed_ids().await.unwrap(), Vec::from_iter(backups.keys().copied()));
        for (id, files) in &backups {
            assert!(contents(&repository, *id).await == *files, "seed={seed} step={step} backup={id}");
        }
    }
}

/// What a restore would write.
async fn contents(repository: &Repository, id: BackupId) -> Files {
    let (manifest, mut files) = (repository.load(id).await.unwrap().0, Files::new());
    for (file, objects) in manifest.listing.files.into_iter().zip(manifest.objects) {
        let bytes = files.entry(file.path).or_default();
        for object in objects {
            bytes.extend_from_slice(&repository.read_object(&object).await.unwrap());
        }
    }
    files
}

#[tokio::test]
async fn every_backup_restores_and_no_content_is_fetched_twice() {
    for seed in 0..8 {
        play(seed).await;
    }
}
