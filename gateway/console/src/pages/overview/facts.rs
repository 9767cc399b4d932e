//! Everything that the page knows about the present, as its user may see it.

use std::time::Duration;

use engine::{ClusterOverview, HolderStatus, VgroupOverview};
use model::{Code, Error, Result};
use routing::MNODE_GROUP;
use services::AlarmCount;
use tokio::time::timeout;

use crate::health::Group;
use crate::history::History;
use crate::rows::Row;
use crate::ui::format;
use crate::web::Operator;

/// The page does not wait longer for one of its sources.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Facts {
    pub now_ms: i64,
    pub is_super: bool,
    pub cluster: ClusterOverview,
    /// Without those of integrations and queues. `None` if they could not be read.
    pub groups: Option<Vec<Group>>,
    pub integrations: Vec<Task>,
    pub sources: Vec<Task>,
    pub queues: Vec<Queue>,
    pub chains: Vec<Task>,
    pub streams: Vec<Task>,
    pub alarms: Vec<AlarmCount>,
    /// The readers of any kind that have something unread.
    pub holders: Vec<HolderStatus>,
    /// What could not be read, and why.
    pub unknown: Vec<(&'static str, Error)>,
}

/// An integration, a source, a rule chain or a stream, in the words of its SHOW statement.
#[derive(Debug, Default)]
pub(super) struct Task {
    pub name: String,
    pub state: String,
    pub reason: String,
    pub is_degraded: bool,
    /// The age of the oldest record that it has yet to process.
    pub oldest_ms: u64,
    /// The rows that a stream has ignored.
    pub ignored_rows: u64,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    pub name: String,
    pub last_error: String,
    pub stuck_partitions: u64,
    pub oldest_ms: u64,
    pub successful: u64,
    /// Messages that were given up.
    pub failed: u64,
}

impl Facts {
    /// Asks for everything at once. A request that fails leaves the others intact.
    pub async fn gather(operator: &Operator, history: &History) -> Self {
        let (engine, session) = (&operator.engine, &operator.session);
        let metadata = engine.metadata();
        let has_queues = engine.require_create_integration(session).is_ok();
        let has_integrations = metadata.integrations().any(|stored| stored.inbound.is_none());
        let has_sources = metadata.integrations().any(|stored| stored.inbound.is_some());
        let has_streams = metadata.streams().next().is_some();
        let (cluster, groups, alarms, integrations, sources, queues, chains, streams, holders) = tokio::join!(
            engine.cluster_overview(session),
            Box::pin(in_time(engine.group_backlogs(Some(session)))),
            Box::pin(in_time(operator.services.rules.count_alarms(session))),
            Box::pin(list(operator, has_integrations, "SHOW INTEGRATIONS")),
            Box::pin(list(operator, has_sources, "SHOW SOURCES")),
            Box::pin(list(operator, has_queues, "SHOW QUEUES")),
            Box::pin(list(operator, has_queues, "SHOW RULE CHAINS")),
            Box::pin(list(operator, has_streams, "SHOW STREAMS")),
            engine.holders(session),
        );
        let mut unknown = Vec::new();
        let groups = known(&mut unknown, "consumer groups", groups).map(|groups| {
            let own = groups.into_iter().filter(|backlog| !backlog.is_managed);
            own.map(|backlog| Group::with_trend(backlog, history, operator.now_ms())).collect()
        });
        let mut rows = |source, result| known::<Vec<Row>>(&mut unknown, source, result).unwrap_or_default();
        Self {
            now_ms: operator.now_ms(),
            is_super: metadata.privileges(&session.user).is_super(),
            cluster,
            groups,
            integrations: rows("integrations", integrations).iter().map(integration).collect(),
            sources: rows("sources", sources).iter().map(source_task).collect(),
            queues: rows("queues", queues).iter().map(queue).collect(),
            chains: rows("rule chains", chains)
                .iter()
                .map(|row| task(row, ["name", "state", "error"]))
                .collect(),
            streams: rows("streams", streams).iter().map(stream).collect(),
            alarms: known(&mut unknown, "alarms", alarms).unwrap_or_default(),
            holders,
            unknown,
        }
    }
}

/// Whether the vgroup serves requests.
pub(super) const fn is_online(vgroup: &VgroupOverview) -> bool {
    vgroup.leader.is_some() && vgroup.counts.is_some()
}

/// `1 vgroup`, `1,200 vgroups`
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", format::count(count), if count == 1 { "" } else { "s" })
}

async fn in_time<T>(source: impl Future<Output = Result<T>>) -> Result<T> {
    let result = timeout(SOURCE_TIMEOUT, source).await;
    result.map_err(|_| Error::text(Code::Unreachable, "a vgroup or the mnode did not answer in time"))?
}

/// The rows of a statement that needs the mnode, or none unless `is_needed`.
async fn list(operator: &Operator, is_needed: bool, sql: &'static str) -> Result<Vec<Row>> {
    if !is_needed {
        return Ok(Vec::new());
    }
    if operator.engine.cluster().leader(MNODE_GROUP).is_none() {
        return Err(Error::text(Code::Unreachable, "the mnode has no leader"));
    }
    Ok(in_time(operator.show(sql)).await?.rows)
}

fn known<T>(unknown: &mut Vec<(&'static str, Error)>, source: &'static str, result: Result<T>) -> Option<T> {
    result.map_err(|error| unknown.push((source, error))).ok()
}

fn task(row: &Row, columns: [&str; 3]) -> Task {
    let [name, state, reason] = columns.map(|column| row.text(column).to_owned());
    Task { name, state, reason, ..Task::default() }
}

fn source_task(row: &Row) -> Task {
    Task { is_degraded: row.text("health") == "degraded", ..task(row, ["name", "state", "reason"]) }
}

/// An integration has the columns of a source that matter here, and the age of its backlog.
fn integration(row: &Row) -> Task {
    Task { oldest_ms: row.count("oldest_ms").unwrap_or(0), ..source_task(row) }
}

fn stream(row: &Row) -> Task {
    Task {
        ignored_rows: row.count("ignored_rows").unwrap_or(0),
        ..task(row, ["stream_name", "status", "message"])
    }
}

fn queue(row: &Row) -> Queue {
    let count = |column| row.count(column).unwrap_or(0);
    Queue {
        name: row.text("name").to_owned(),
        last_error: row.text("last_error").to_owned(),
        stuck_partitions: count("stuck"),
        oldest_ms: count("oldest_ms"),
        successful: count("successful"),
        failed: count("failed").saturating_add(count("timeout")),
    }
}
