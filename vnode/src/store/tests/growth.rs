//! A store with many owners.

use super::*;

fn write_to(fixture: &mut Fixture, owner: u64, ticks: &[i64]) {
    let rows = ticks.iter().map(|tick| (*tick, Vec::new())).collect();
    let write = Write { columns: Vec::new(), tables: vec![(TableUid(100 + owner), rows)] };
    let block = RowBlock { owner: TableUid(owner), ..write.block(&fixture.catalogue.schema) };
    let version = fixture.next_version();
    fixture.store.apply(version, block).unwrap();
}

fn ticks_of_owner(fixture: &Fixture, owner: u64) -> Vec<i64> {
    let plan = ScanPlan { owner: TableUid(owner), ..fixture.plan(&[]) };
    fixture.scan(plan).into_iter().map(|(_, tick, _)| tick).collect()
}

#[test]
fn owners_keep_their_own_files_through_compaction_and_restart() {
    let mut fixture = Fixture::new();
    for round in 0..3 {
        for owner in [9, 3, 5] {
            write_to(&mut fixture, owner, &[round, DURATION + round]);
        }
        fixture.flush();
    }
    assert!(fixture.store.manifest().files.is_sorted_by_key(|file| file.generation));
    fixture.reopen();

    let (checkpoint, all) = (Version(fixture.version), CompactionScope::All(TimeRange::ALL));
    assert_eq!(fixture.store.compaction_size(checkpoint, all), CompactionSize { buckets: 6, rows: 18 });
    for (from, expected) in
        [((4, 0), Some((5, 0))), ((5, 1), Some((5, 1))), ((5, 2), Some((9, 0))), ((9, 2), None)]
    {
        let key = |(owner, bucket): (u64, i64)| (TableUid(owner), bucket);
        let job = fixture.store.compaction(checkpoint, all, Some(key(from)));
        assert_eq!(job.and_then(|job| job.bucket_key()), expected.map(key));
    }
    // Three files are enough only in a past bucket.
    assert_eq!(fixture.compact(CompactionScope::Automatic), 3);
    assert_eq!(fixture.file_names().len(), 3 + 9);
    for owner in [3, 5, 9] {
        assert_eq!(ticks_of_owner(&fixture, owner), [0, 1, 2, DURATION, DURATION + 1, DURATION + 2]);
    }
    assert!(ticks_of_owner(&fixture, 4).is_empty());
}
