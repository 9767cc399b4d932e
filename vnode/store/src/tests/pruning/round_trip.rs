//! Scans that read everything, which the other tests compare with, return what was written.

use super::*;

#[test]
fn flush_and_compaction_keep_every_bit() {
    let (mut fixture, rng) = (fixture(), &mut ChaCha8Rng::seed_from_u64(5));
    let schema = Arc::clone(&fixture.catalogue.schema);
    let names: Vec<&str> = schema.columns.iter().skip(1).map(|column| column.name.as_str()).collect();
    let plan = ScanPlan { order: ScanOrder::TableTime, ..plan(&fixture, &names) };
    for tables in [1..5, 4..6] {
        write(&mut fixture, tables, 0..BUCKET - 10, rng, stretches());
        // Arrays compare floats by their bits.
        let written = scan(&fixture, &plan);
        fixture.flush();
        assert!(scan(&fixture, &plan) == written, "after a flush");
        fixture.compact(CompactionScope::All(TimeRange::ALL));
        assert!(scan(&fixture, &plan) == written, "after a compaction");
    }
}
