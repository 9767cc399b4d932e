//! INCREASE finds the readings before its time range in real vnodes.

use std::sync::Arc;

use datafusion::physical_plan::SendableRecordBatchStream;
use model::{Error, Result};
use query::plan::relations_named;
use query::source::{Relation, ScanRequest, TableChunks, TableListRequest, TimeRange, VnodeSource};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::fixture::{CHILDREN, Fixture, HOURS, time};
use super::parts::{engine, in_parts};
use super::rows;

/// Lower bounds, in hours.
const BOUNDS: [i64; 5] = [50, 100, 150, 200, 250];

/// The steps of each row that passes `filter`.
fn steps(filter: &str) -> String {
    format!(
        "SELECT tbname AS tn, ts AS t, k, INCREASE(v) AS x, INCREASE(f) AS y FROM s {filter} GROUP BY tbname, ts, k"
    )
}

fn steps_since(hour: i64) -> String {
    steps(&format!("WHERE ts >= {}", time(hour)))
}

#[tokio::test]
async fn a_lower_bound_changes_no_step() {
    for seed in [0, 1] {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (mut fixture, engine) = (Fixture::new(seed, &mut rng).await, engine());
        for hour in BOUNDS {
            fixture.change(&mut rng).await;
            // This condition stays above the steps, so the scan reads all rows.
            let all = format!("SELECT * FROM ({}) WHERE t > {}", steps(""), time(hour));
            let expected = rows(engine.answer(fixture.question(&all)).await, &all).await.unwrap();
            let sql = steps_since(hour);
            for request in [fixture.question(&sql), in_parts(&fixture, fixture.question(&sql), 3)] {
                let found = rows(engine.answer(request).await, &sql).await.unwrap();
                assert_eq!(found, expected, "seed {seed}: {sql}");
            }
        }
        fixture.close().await;
    }
}

/// Refuses scans, and gives every query the same pinned source.
#[derive(Debug)]
struct OnlyPinned(Arc<dyn VnodeSource>);

impl VnodeSource for OnlyPinned {
    fn scan(&self, _request: ScanRequest) -> Result<SendableRecordBatchStream> {
        Err(Error::internal("the scan is not pinned"))
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        self.0.tables(request)
    }

    fn pinned(&self) -> Option<Arc<dyn VnodeSource>> {
        Some(Arc::clone(&self.0))
    }
}

/// The steps from each bound on, as `vnodes` show them.
async fn answers(fixture: &Fixture, vnodes: &[Arc<dyn VnodeSource>]) -> Vec<String> {
    let (engine, mut all) = (engine(), Vec::new());
    for sql in BOUNDS.map(steps_since) {
        let mut request = fixture.question(&sql);
        let name = relations_named(&request.query).remove(0);
        let relation = request.relations.get(&name).unwrap().clone();
        request.relations.insert(name, Relation { vnodes: vnodes.to_vec(), ..relation });
        all.extend(rows(engine.answer(request).await, &sql).await.unwrap());
    }
    all
}

#[tokio::test]
async fn earlier_readings_have_the_version_of_the_first_scan() {
    let fixture = Fixture::new(0, &mut ChaCha8Rng::seed_from_u64(0)).await;
    let (mut current, mut pinned) = (Vec::<Arc<dyn VnodeSource>>::new(), Vec::<Arc<dyn VnodeSource>>::new());
    for probe in &fixture.probes {
        current.push(Arc::<crate::Vnode>::clone(&probe.vnode));
        pinned.push(Arc::new(OnlyPinned(VnodeSource::pinned(probe.vnode.as_ref()).unwrap())));
    }
    let before = answers(&fixture, &current).await;
    assert!(!before.is_empty());
    assert_eq!(answers(&fixture, &pinned).await, before);

    for table in CHILDREN {
        fixture.delete(table, TimeRange { first: time(0), last_inclusive: time(HOURS) }).await;
    }
    assert!(answers(&fixture, &current).await.is_empty());
    assert_eq!(answers(&fixture, &pinned).await, before);
    drop((current, pinned));
    fixture.close().await;
}
