//! KEEP follows closely behind the newest row of a variable window. The results are those of all rows ever written.

use std::collections::BTreeMap;

use super::server::Server;
use super::source::{Change, KeepOf, Rows, Source};
use crate::random::{Random, seeds};

const NOW: i64 = 1_200;
const ROUNDS: usize = 6;
/// The hours between two rows. Five of them are longer than a time bucket, and shorter than the wait for a window.
const SPACING: i64 = 7;
const START: i64 = 1;
const END: i64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Event,
    Count,
    /// With a column among the keys. Its windows are cut at each horizon, so only their sum is known.
    CountByColumn,
}

impl Kind {
    fn create_sql(self) -> String {
        let (trigger, rest) = match self {
            Self::Event => {
                ("WINDOW_CLOSE", format!("tbname EVENT_WINDOW START WITH v = {START} END WITH v = {END}"))
            }
            Self::Count => ("WINDOW_CLOSE", "tbname COUNT_WINDOW(3)".to_owned()),
            Self::CountByColumn => ("AT_ONCE", "tbname, v COUNT_WINDOW(3)".to_owned()),
        };
        format!(
            "CREATE STREAM s TRIGGER {trigger} IGNORE EXPIRED 0 FILL_HISTORY 1 INTO r AS \
             SELECT _wstart AS w, COUNT(*) AS total FROM raw.m PARTITION BY {rest}"
        )
    }
}

/// An event has only one start.
async fn run(seed: u64, kind: Kind) {
    let (mut server, mut random) = (Server::start(seed, &Source::new(NOW, 2_400)).await, Random(seed));
    server.run(&kind.create_sql()).await;
    let mut supervisor = server.start_streams();
    // The rows of each result by its start.
    let mut expected = BTreeMap::<i64, i64>::new();
    let (mut next, mut open_from, mut kept_from) = (0_i64, 0_i64, 0_i64);
    for _ in 0..ROUNDS {
        let mut rows = Rows::new();
        for _ in 0..random.within(2..6) {
            let value =
                if kind == Kind::Event && next > open_from { [2, END][random.index(2)] } else { START };
            rows.insert((0, next * SPACING), value);
            next += 1;
            if if kind == Kind::Event { value == END } else { next - open_from == 3 } {
                expected.insert(open_from * SPACING, next - open_from);
                open_from = next;
            }
        }
        server.change(&Change::Write(rows)).await;
        server.await_lag_0().await;
        let found = server.totals("r").await;
        if kind == Kind::CountByColumn {
            assert_eq!(found.values().sum::<i64>(), next, "{found:?}");
        } else {
            assert_eq!(found, expected, "{kind:?}");
        }
        let edge = next - random.within(1..3);
        if edge > kept_from {
            kept_from = edge;
            server.change(&Change::Keep(KeepOf::Stable, NOW - edge * SPACING + 1)).await;
            server.trim("TRIM DATABASE raw").await;
        }
    }
    server.await_rows("SELECT final_changes FROM information_schema.ins_streams", &["0"]).await;
    server.change(&Change::Keep(KeepOf::Stable, 0)).await;
    assert!(!server.source_rows().await.contains_key(&(0, 0)), "{kind:?}: no row was deleted");
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_or_count_window_loses_no_row() {
    for seed in seeds("STREAM_SEED") {
        for kind in [Kind::Event, Kind::Count, Kind::CountByColumn] {
            Box::pin(run(seed, kind)).await;
        }
    }
}
