//! Queries over vgroups that another node leads. `oracle.rs` checks the captured answers that way too.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arrow::array::TimestampMillisecondArray;
use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt as _, stream};
use model::{Code, DnodeId, Error, Result};
use query::ast::Statement;
use query::distributed::is_transient;
use query::distributed::{decode_table_list_request, encode_table_list_request};
use query::engine::{QueryRequest, QueryStream};
use query::memory::SCAN_ROWS;
use query::plan::{Relations, plan, relations_named};
use query::source::{Relation, ScanRequest, Summary, SummedScan, TableChunks, TableListRequest, VnodeSource};
use tokio::runtime::Builder;

use crate::cluster::{Cluster, WORKER_THREAD, worker_threads};
use crate::oracle::rows;
use crate::store::{Layout, Store};

fn meters(layout: Layout) -> Store {
    let mut statements = vec!["CREATE STABLE m (ts TIMESTAMP, v INT, s VARCHAR(8)) TAGS (g INT)".to_owned()];
    for table in 0..4 {
        let values = (0..10).map(|row| format!("({}, {}, 's{}')", 1000 * row + table, row * table, row % 3));
        let values: Vec<_> = values.collect();
        statements.push(format!("CREATE TABLE d{table} USING m TAGS ({})", table / 2));
        statements.push(format!("INSERT INTO d{table} VALUES {}", values.join(" ")));
    }
    let mut store = Store::with("UTC", &statements.iter().map(String::as_str).collect::<Vec<_>>());
    store.distribute(layout);
    store
}

#[test]
fn answers_do_not_depend_on_where_vgroups_are_led() {
    let deep = |inner: &str| format!("{}{inner}{}", "ABS(".repeat(60), ")".repeat(60));
    let deep =
        format!("SELECT {} x FROM m WHERE {} = 1 AND {} > 20 ORDER BY ts", deep("v"), deep("g"), deep("v"));
    let stores = [Layout::Local, Layout::Mixed, Layout::Remote].map(meters);
    for sql in [
        "SELECT * FROM d1",
        "SELECT ts, v FROM m ORDER BY ts DESC LIMIT 7 OFFSET 2",
        "SELECT COUNT(*), AVG(v), LAST(v), FIRST(s), SPREAD(v) FROM m",
        "SELECT g, COUNT(*) FROM m GROUP BY g ORDER BY g",
        "SELECT tbname, MAX(v), ts FROM m PARTITION BY tbname ORDER BY tbname",
        "SELECT _wstart, SUM(v) FROM m WHERE ts >= 0 AND ts < 12000 INTERVAL(2s) FILL(PREV)",
        "SELECT TAGS tbname, g FROM m WHERE g = 1 ORDER BY tbname",
        "SELECT a.ts, b.v FROM d1 a JOIN d1 b ON a.ts = b.ts ORDER BY a.ts",
        "SELECT MAX(c) FROM (SELECT s, COUNT(*) c FROM m GROUP BY s)",
        "SELECT v FROM d0 UNION SELECT v FROM d1 ORDER BY v",
        "SELECT COUNT(*) FROM m WHERE ts > 5 AND ts < 5",
        "SELECT COUNT(*) FROM (SELECT DISTINCT RAND(7) FROM m)",
        "SELECT RAND(7) FROM d1",
        &deep,
    ] {
        let [local, mixed, remote] = stores.each_ref().map(|store| rows(&store.query(sql).expect(sql)));
        assert!(!local.is_empty(), "{sql}");
        assert_eq!((&mixed, &remote), (&local, &local), "{sql}");
    }
}

/// Each calls ABS or SUM, in an operator or in a condition of its scan.
const UPGRADE_QUERIES: [&str; 12] = [
    "SELECT ts, ABS(v) FROM d1",
    "SELECT ts FROM m WHERE ABS(v) > 20 ORDER BY ts",
    "SELECT ts, v FROM d3 WHERE ABS(v) > 20 LIMIT 2",
    "SELECT ts, s FROM m WHERE ABS(g) = 1 AND s = 's1' ORDER BY ts DESC LIMIT 3",
    "SELECT COUNT(*) FROM m WHERE ABS(v) > 3 AND tbname LIKE '%1'",
    "SELECT SUM(v), LAST(s) FROM m WHERE tbname IN ('d1', 'd2')",
    "SELECT s, g, SUM(v) FROM m WHERE s <> 's0' GROUP BY s, g ORDER BY s, g",
    "SELECT s, SUM(v), HYPERLOGLOG(v) FROM m GROUP BY s ORDER BY s",
    "SELECT tbname, SUM(v) FROM m PARTITION BY tbname ORDER BY tbname",
    "SELECT _wstart, SUM(v) FROM m WHERE ts >= 0 AND ts < 12000 INTERVAL(2s) FILL(PREV)",
    "SELECT TAGS tbname FROM m WHERE ABS(g) = 1 ORDER BY tbname",
    "SELECT a.ts, ABS(b.v) FROM d1 a JOIN d1 b ON a.ts = b.ts ORDER BY a.ts",
];

fn runs_in_stages(store: &Store, sql: &str) -> bool {
    store.explain(sql).join("\n").contains("TaskPerVgroup")
}

fn assert_equal_answers_over_plain_scans(store: &Store) {
    let local = meters(Layout::Local);
    for sql in UPGRADE_QUERIES {
        let expected = rows(&local.query(sql).expect(sql));
        assert!(!expected.is_empty() && !runs_in_stages(store, sql), "{sql}");
        assert_eq!(rows(&store.query(sql).expect(sql)), expected, "{sql}");
    }
}

#[test]
fn a_function_that_other_nodes_lack_runs_over_plain_scans() {
    for layout in [Layout::Mixed, Layout::Remote] {
        let store = meters(layout);
        *store.cluster().state.withheld.lock().unwrap() = vec!["abs", "sum"];
        assert_equal_answers_over_plain_scans(&store);
        assert!(runs_in_stages(&store, "SELECT MAX(v) FROM m"));
    }
}

#[test]
fn a_node_with_another_plan_encoding_is_read_by_plain_scans() {
    for layout in [Layout::Mixed, Layout::Remote] {
        let (store, sql) = (meters(layout), "SELECT MAX(v) FROM m");
        let state = &store.cluster().state;
        // The refusal of the first plan tells the encoding.
        state.is_foreign.store(true, Ordering::Relaxed);
        assert!(store.query(sql).is_err_and(|error| is_transient(&error)));
        assert_equal_answers_over_plain_scans(&store);

        *state.refusal.lock().unwrap() = Some(Error::not_leader(2, Some(DnodeId(3))));
        assert!(store.query(sql).is_err_and(|error| error.leader() == Some(DnodeId(3))));
        *state.refusal.lock().unwrap() = None;

        // So does the answer to a plain scan, once both nodes have the same release.
        state.is_foreign.store(false, Ordering::Relaxed);
        assert!(store.query(sql).is_ok() && runs_in_stages(&store, sql));
    }
}

#[test]
fn explain_shows_what_runs_in_each_stage() {
    let store = meters(Layout::Mixed);
    for (sql, operator) in [
        ("SELECT COUNT(*), MAX(v) FROM m", "SummedBlocks"),
        ("SELECT LAST_ROW(s) FROM m", "LatestRows"),
        ("SELECT SUM(v) FROM m INTERVAL(1s)", "ByRuns"),
        ("SELECT tbname, SUM(v) FROM m GROUP BY tbname", "ByTable"),
        ("SELECT ts FROM m WHERE v > 3", "rows where"),
        ("SELECT ts FROM m WHERE v > 3 OR tbname = 'd1'", "FilterExec"),
        ("SELECT ts FROM m ORDER BY v LIMIT 3", "TopK"),
        ("SELECT ts FROM m ORDER BY v DESC LIMIT 3", "top=3 by v#0 DESC"),
    ] {
        let plan = store.explain(sql).join("\n");
        let (above, stage) = plan.split_once("TaskPerVgroup: dnodes=[1, 2]").expect(&plan);
        assert!(above.contains("[Stage 1]") && stage.contains(operator), "{plan}");
    }
    let local = store.explain("SELECT * FROM d0").join("\n");
    assert!(!local.contains("Distributed"), "{local}");
}

#[test]
fn explain_analyze_adds_up_the_tasks() {
    let store = meters(Layout::Mixed);
    let analyze = |sql: &str| {
        let request = request(&store, sql, |vnodes| vnodes);
        let plan = plan(&request.query, &request.relations, &request.session).unwrap();
        block_on(store.engine.analyze(&plan)).unwrap().join("\n")
    };
    let plan = analyze("SELECT SUM(v) FROM m");
    let scan = plan.lines().last().unwrap();
    assert!(plan.contains("SummedBlocks") && scan.contains("output_rows=40"), "{plan}");
    // Tasks that never run must not be waited for.
    let plan = analyze("SELECT v FROM (SELECT v FROM m UNION ALL SELECT v FROM m) LIMIT 1");
    assert!(plan.contains("[Stage 2]"), "{plan}");
}

/// What a [`Scripted`] scan does after its first batch.
#[derive(Clone, Copy, Debug)]
enum Then {
    End,
    Stall,
    Repeat,
    Fail,
    Panic,
}

/// A vnode whose scans of `ts` hold memory while they run.
#[derive(Debug)]
struct Scripted {
    then: Then,
    /// The thread of each call of `scan_summed`.
    summed_on: Mutex<Vec<String>>,
}

const SCAN_BYTES: usize = 3 << 20;

impl VnodeSource for Scripted {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let held = request.memory.reservation(SCAN_ROWS);
        held.grow(SCAN_BYTES)?;
        let times = Arc::new(TimestampMillisecondArray::from(vec![1; 1000]));
        let batch = RecordBatch::try_new(Arc::clone(&request.schema), vec![times]).unwrap();
        let first = stream::iter([Ok(batch.clone())]);
        let failure = Error::of(Code::Io).hint("replace the disk");
        let rest = match self.then {
            Then::End => stream::empty().boxed(),
            Then::Stall => stream::pending().boxed(),
            Then::Repeat => stream::repeat(batch).map(Ok).boxed(),
            Then::Fail => {
                stream::iter([Err(datafusion::error::DataFusionError::External(failure.into()))]).boxed()
            }
            Then::Panic => stream::poll_fn(|_| panic!("planted")).boxed(),
        };
        let batches = first.chain(rest).inspect(move |_| held.force_grow(0));
        Ok(Box::pin(RecordBatchStreamAdapter::new(request.schema, batches)))
    }

    fn scan_summed(&self, request: ScanRequest, _summary: &Summary) -> Result<SummedScan> {
        self.summed_on.lock().unwrap().push(std::thread::current().name().unwrap().to_owned());
        Ok(SummedScan { rows: self.scan(request)?, blocks: Arc::default(), latest: Arc::default() })
    }

    fn tables(&self, _request: TableListRequest) -> Result<TableChunks> {
        Err(Error::not_supported("tables"))
    }
}

type Vnodes = Vec<Arc<dyn VnodeSource>>;

fn request(store: &Store, sql: &str, vnodes: impl Fn(Vnodes) -> Vnodes) -> QueryRequest {
    let Ok(Statement::Query(query)) = query::parser::parse(sql) else { panic!("{sql}") };
    let mut relations = Relations::new();
    for name in relations_named(&query) {
        let relation = store.relation(&name).unwrap();
        relations.insert(name, Relation { vnodes: vnodes(relation.vnodes.clone()), ..relation });
    }
    QueryRequest { query: *query, relations, session: store.session.clone(), bounds: None }
}

/// Starts `sql` over one scripted vnode on the worker.
async fn start(cluster: &Cluster, sql: &str, then: Then) -> (QueryStream, Arc<Scripted>) {
    let vnode = Arc::new(Scripted { then, summed_on: Mutex::default() });
    let request = request(&meters(Layout::Local), sql, |_| vec![cluster.host(Arc::clone(&vnode) as _)]);
    (cluster.coordinator.answer(request).await.unwrap(), vnode)
}

/// Starts a scan on the worker and reads its first batch.
async fn scanning(cluster: &Cluster, then: Then) -> QueryStream {
    let (mut stream, _) = start(cluster, "SELECT ts FROM m", then).await;
    assert_eq!(stream.next().await.unwrap().unwrap().num_rows(), 1000);
    stream
}

fn block_on<T>(test: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(Duration::from_mins(1), test).await.expect("no hang") })
}

async fn memory_released(cluster: &Cluster) {
    while cluster.worker.memory_used_bytes() + cluster.coordinator.memory_used_bytes() > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[test]
fn block_sums_are_requested_on_the_workers_threads() {
    block_on(async {
        let (stream, vnode) = start(&Cluster::new(), "SELECT COUNT(ts) FROM m", Then::End).await;
        assert_eq!(stream.collect().await.unwrap().len(), 1);
        assert_eq!(*vnode.summed_on.lock().unwrap(), [WORKER_THREAD]);
    });
}

#[test]
fn errors_keep_their_code_and_hint() {
    block_on(async {
        let cluster = Cluster::new();
        let error = scanning(&cluster, Then::Fail).await.collect().await.unwrap_err();
        assert_eq!((error.code(), error.help(), is_transient(&error)), (Code::Io, "replace the disk", false));

        let error = scanning(&cluster, Then::Panic).await.collect().await.unwrap_err();
        assert_eq!(error.code(), Code::Internal);

        *cluster.state.refusal.lock().unwrap() = Some(Error::not_leader(2, Some(DnodeId(3))));
        let error =
            start(&cluster, "SELECT COUNT(ts) FROM m", Then::End).await.0.collect().await.unwrap_err();
        assert_eq!(
            (error.code(), error.leader(), is_transient(&error)),
            (Code::NotLeader, Some(DnodeId(3)), true)
        );
    });
}

#[test]
fn a_frozen_worker_fails_the_query() {
    block_on(async {
        let cluster = Cluster::new();
        let stream = scanning(&cluster, Then::Stall).await;
        cluster.state.lost.send_replace(Some(DnodeId(2)));
        let error = stream.collect().await.unwrap_err();
        assert!(is_transient(&error) && error.message().contains("dnode=2"), "{error}");
    });
}

#[test]
fn a_worker_that_stops_does_not_give_a_partial_answer() {
    let threads = worker_threads();
    let cluster = Cluster::with_worker(1 << 28, &threads);
    block_on(async {
        let stream = scanning(&cluster, Then::Stall).await;
        threads.shutdown_background();
        assert!(is_transient(&stream.collect().await.unwrap_err()));
    });
}

#[test]
fn tasks_end_with_their_query_or_their_coordinator() {
    block_on(async {
        let cluster = Cluster::new();
        for then in [Then::Stall, Then::Repeat] {
            let stream = scanning(&cluster, then).await;
            assert!(cluster.worker.memory_used_bytes() >= SCAN_BYTES);
            drop(stream);
            memory_released(&cluster).await;
        }
        let stream = scanning(&cluster, Then::Stall).await;
        cluster.state.lost.send_replace(Some(DnodeId(1)));
        memory_released(&cluster).await;
        assert!(is_transient(&stream.collect().await.unwrap_err()));
    });
}

#[test]
fn tasks_count_against_the_workers_budget() {
    let threads = worker_threads();
    let cluster = Cluster::with_worker(SCAN_BYTES - 1, &threads);
    let error = block_on(async { start(&cluster, "SELECT ts FROM m", Then::End).await.0.collect().await });
    assert_eq!(error.unwrap_err().code(), Code::OutOfMemory);
}

#[test]
fn table_list_requests_survive_encoding() {
    let store = meters(Layout::Local);
    let Ok(Statement::Delete { table, filter }) = query::parser::parse("DELETE FROM m WHERE ABS(g) = 1")
    else {
        panic!("not a DELETE")
    };
    let relation = store.relation(&table).unwrap();
    let query::source::RelationKind::Stable(stable) = &relation.kind else { panic!("not a super table") };
    let plan = query::plan::plan_delete(filter.as_ref(), &relation, &store.session).unwrap();
    let bytes =
        encode_table_list_request(&TableListRequest { stable: stable.uid, filter: plan.children }).unwrap();
    let tables = relation
        .vnodes
        .iter()
        .flat_map(|vnode| vnode.tables(decode_table_list_request(&bytes).unwrap()).unwrap());
    let names: Vec<_> = tables.flat_map(Result::unwrap).map(|table| table.name.to_string()).collect();
    assert_eq!(names, ["d2", "d3"]);
    for length in 0..bytes.len() {
        assert!(decode_table_list_request(&bytes[..length]).is_err());
    }
}
