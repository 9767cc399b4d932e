//! KEEP follows closely behind the newest row of an event or count window. The results are those of all rows ever written, or
//! else `final_changes` says that they may not be.

use std::collections::BTreeMap;

use super::server::Server;
use super::source::{Change, KeepOf, Rows, Source};
use crate::tests::random::{Random, seeds};

const NOW: i64 = 1_200;
const ROUNDS: usize = 6;
const START: i64 = 1;
const END: i64 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Event,
    Count,
    /// With a column among the keys. It also writes its open window.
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

/// One table has a row in each hour. KEEP never hides its newest row, and an event has only one start.
async fn run(seed: u64) {
    let kind = [Kind::Event, Kind::Count, Kind::CountByColumn][usize::try_from(seed % 3).unwrap()];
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
            rows.insert((0, next), value);
            next += 1;
            let is_closed = if kind == Kind::Event { value == END } else { next - open_from == 3 };
            if is_closed || kind == Kind::CountByColumn {
                expected.insert(open_from, next - open_from);
            }
            if is_closed {
                open_from = next;
            }
        }
        server.change(&Change::Write(rows)).await;
        server.await_lag_0().await;
        let found = server.totals("r").await;
        if found != expected {
            server.note(&format!("found {found:?}, expected {expected:?}"));
            server.await_final_changes().await;
            break;
        }
        let edge = next - random.within(1..6);
        if edge > kept_from {
            kept_from = edge;
            server.change(&Change::Keep(KeepOf::Stable, NOW - edge + 1)).await;
        }
    }
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_or_count_window_is_right_or_reported() {
    for seed in seeds("STREAM_SEED") {
        Box::pin(run(seed)).await;
    }
}
