//! Requests through one node. They use its routing traits as the engine does, and tell the oracle what happened.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use mnode::{ClusterChange, ColumnSpec, ROOT, StableChange};
use model::{
    Clock as _, Code, DataType, DatabaseChange, DatabaseInfo, DnodeId, Error, NeededColumn, NeededTable,
    Origin, Result, SchemaVersion, StableInfo, VgroupId,
};
use query::source::VnodeSource;
use rand::RngExt;
use rand::seq::IteratorRandom as _;
use routing::layout::vgroup_for;
use routing::{CatalogCache, Location, Maintenance, MetadataChange, PendingWrite, VnodeClient};
use tokio::time::{sleep, timeout};
use vnode::WriteRequest;

use crate::cluster::{Cluster, Node, Planted};
use crate::interfaces;
use crate::oracle::{Moment, Read, Violation, first_kept_ms};
use crate::schema::{self, DATABASE, Kind, LONG_KEEP_MINUTES, METER, Numbers};

/// Every request to a vgroup ends within this time, whatever fails.
const REQUEST_MAX: Duration = Duration::from_secs(45);
/// The same for the mnode, which waits for the vgroups.
const STATEMENT_MAX: Duration = Duration::from_mins(6);
/// How long the followers are given to apply what their leader has.
const CATCH_UP: Duration = Duration::from_millis(500);

type Call<T> = Box<dyn Fn(Arc<dyn VnodeClient>) -> BoxFuture<'static, Result<T>> + Send + Sync>;

#[derive(Clone)]
pub struct Client {
    pub cluster: Arc<Cluster>,
    pub node: Arc<Node>,
}

/// The super table `meter` as a node's catalog has it.
struct Meter {
    layout: Arc<DatabaseInfo>,
    stable: Arc<StableInfo>,
}

/// A read of one vgroup's rows.
struct Scan {
    began: Moment,
    meter: Meter,
    vgroup: VgroupId,
    /// Whether the node has promised that `meter` is current.
    is_query: bool,
}

impl Client {
    pub fn new(cluster: &Arc<Cluster>, node: Arc<Node>) -> Self {
        Self { cluster: Arc::clone(cluster), node }
    }

    /// Fails unless the node runs.
    pub fn on(cluster: &Arc<Cluster>, dnode: DnodeId) -> Result<Self> {
        let node = cluster.node(dnode).ok_or_else(|| Error::with(Code::DnodeOffline, dnode))?;
        Ok(Self::new(cluster, node))
    }

    pub fn any(cluster: &Arc<Cluster>, random: &mut impl RngExt) -> Option<Self> {
        Some(Self::new(cluster, cluster.nodes().into_iter().choose(random)?))
    }

    pub fn dnode(&self) -> DnodeId {
        self.node.boot.dnode
    }

    pub fn layout(&self) -> Result<Arc<DatabaseInfo>> {
        Ok(Arc::clone(&self.cache().catalog().database(DATABASE)?.info))
    }

    pub fn next_slot(&self) -> i64 {
        self.cluster.oracle.lock().next_slot()
    }

    /// An unused slot whose rows belong to `vgroup`. Fails if that has been split.
    pub fn next_slot_in(&self, vgroup: VgroupId) -> Result<i64> {
        let layout = self.layout()?;
        if !layout.vgroups.contains(&vgroup) {
            return Err(Error::of(Code::VgroupSplit));
        }
        loop {
            let number = self.next_slot();
            if vgroup_for(&layout, &schema::table_of(number))? == vgroup {
                return Ok(number);
            }
        }
    }

    pub async fn write(&self, kind: Kind, number: i64) -> Result<()> {
        if kind == Kind::Row {
            return self.insert(number, schema::recent_ms(number)).await;
        }
        self.cluster.oracle.lock().begin_write(kind, number, None);
        let stable = schema::stable(schema::stable_of(number), Some(number.to_string()));
        let outcome = self.execute("CREATE STABLE", MetadataChange::CreateStable(stable)).await;
        self.end_write(number, outcome)
    }

    pub async fn insert(&self, number: i64, time_ms: i64) -> Result<()> {
        let statement = async {
            let Meter { layout, stable } = self.meter()?;
            self.cluster.oracle.lock().begin_write(Kind::Row, number, Some((time_ms, stable.schema.version)));
            let as_of_ns = Some(self.node.components.clock.now_ns());
            let request = Arc::new(WriteRequest { as_of_ns, ..schema::row(stable.uid, number, time_ms) });
            let begin: Call<PendingWrite> = Box::new(move |vgroup| {
                let request = Arc::clone(&request);
                Box::pin(async move { vgroup.begin_write(request).await })
            });
            let pending = self.on_vgroup(layout, number, begin).await?;
            pending.await.map(drop)
        };
        let cache = self.cache();
        let outcome =
            self.request("INSERT", REQUEST_MAX, Box::pin(interfaces::guard(&cache, statement))).await;
        self.end_write(number, outcome)
    }

    fn end_write(&self, number: i64, outcome: Result<()>) -> Result<()> {
        tracing::debug!(dnode = %self.dnode(), number, code = ?outcome.as_ref().map_err(Error::code), "write");
        self.cluster.oracle.lock().end_write(number, &outcome);
        outcome
    }

    /// Empties the slot of the even `number`, which has been written.
    pub async fn delete(&self, kind: Kind, number: i64) -> Result<()> {
        tracing::debug!(dnode = %self.dnode(), number, "deleting");
        self.cluster.oracle.lock().begin_delete(number);
        let outcome = if kind == Kind::Row {
            let statement = async {
                let Meter { layout, stable } = self.meter()?;
                let request = schema::delete_slot(stable.uid, number);
                let delete: Call<()> = Box::new(move |vgroup| {
                    let request = request.clone();
                    Box::pin(async move { vgroup.delete(request).await.map(drop) })
                });
                self.on_vgroup(layout, number, delete).await
            };
            let cache = self.cache();
            self.request("DELETE", REQUEST_MAX, Box::pin(interfaces::guard(&cache, statement))).await
        } else {
            let (database, name) = (DATABASE.to_owned(), schema::stable_of(number));
            self.execute("DROP STABLE", MetadataChange::DropStable { database, name, if_exists: true }).await
        };
        tracing::debug!(dnode = %self.dnode(), number, code = ?outcome.as_ref().map_err(Error::code), "delete");
        self.cluster.oracle.lock().end_delete(number, &outcome);
        outcome
    }

    /// Queries the vgroup of a row, or looks up a super table.
    pub async fn read(&self, kind: Kind, number: i64) -> Result<()> {
        match kind {
            Kind::Row => self.request("SELECT", REQUEST_MAX, Box::pin(self.query(number))).await,
            Kind::Stable => self.request("DESCRIBE", REQUEST_MAX, Box::pin(self.look_up(number))).await,
        }
    }

    async fn query(&self, number: i64) -> Result<()> {
        let began = self.cluster.oracle.lock().moment();
        let locate = || async {
            // The same steps as in `Engine::stored_relation`.
            let cache = self.cache();
            let may_lack_schema = !self.skips_barriers() && cache.may_lack_schemas();
            let mut meter = self.meter()?;
            let mut vgroup = vgroup_for(&meter.layout, &schema::table_of(number))?;
            if may_lack_schema {
                let (mnode, vnode) = (&*self.node.components.mnode, self.route(vgroup)?);
                if cache.refresh_schema(mnode, &*vnode, meter.layout.id, &meter.stable).await? {
                    meter = self.meter()?;
                    vgroup = vgroup_for(&meter.layout, &schema::table_of(number))?;
                }
            }
            let location = match self.node.server.vnode(vgroup) {
                Ok(vnode) if self.skips_barriers() && vnode.serving_term().is_ok() => Location::Local(vnode),
                _ => self.route(vgroup)?.locate().await?,
            };
            Ok((Scan { began, meter, vgroup, is_query: true }, location))
        };
        let (scan, location) = interfaces::resolve(&self.cache(), locate).await?;
        let (node, source) = match location {
            Location::Local(source) => (Arc::clone(&self.node), source),
            // The engine sends that node a plan. Here a small call crosses the network, and the scan is started directly.
            Location::Remote(dnode) => {
                self.route(scan.vgroup)?.log_end().await?;
                let node = Self::on(&self.cluster, dnode)?.node;
                let source = node.components.dnodes.as_ref().unwrap().open(scan.vgroup).await?;
                (node, source)
            }
        };
        self.scan(&scan, &node, &*source).await.map(drop)
    }

    /// A node may still show a dropped super table, so only a denial counts as a read.
    async fn look_up(&self, number: i64) -> Result<()> {
        let (began, cache) = (self.cluster.oracle.lock().moment(), self.cache());
        let lookup = async {
            let exists = schema::stables(&cache.metadata()).contains(&number);
            if exists { Ok(()) } else { Err(Error::of(Code::StableNotExist)) }
        };
        match interfaces::guard(&cache, lookup).await {
            Err(error) if error.code() == Code::StableNotExist => {}
            other => return other,
        }
        let exists = self.cluster.metadata().is_some_and(|newest| schema::stables(&newest).contains(&number));
        if exists && self.cluster.oracle.lock().was_present(number, began) {
            self.cluster.report(Violation::StaleMetadata { dnode: self.dnode(), number });
        }
        self.note_stables(began, &|covered| covered == number, &Numbers::new());
        Ok(())
    }

    /// All super tables. Fails unless this node leads the mnode.
    pub async fn read_stables(&self) -> Result<Numbers> {
        let read = async {
            let began = self.cluster.oracle.lock().moment();
            let mnode = self.node.server.mnode()?;
            if !self.skips_barriers() {
                mnode.read_barrier().await?;
            }
            let found = schema::stables(&mnode.watch_metadata().borrow());
            self.note_stables(began, &|_| true, &found);
            Ok(found)
        };
        self.request("SHOW STABLES", REQUEST_MAX, Box::pin(read)).await
    }

    fn note_stables(&self, began: Moment, covers: &(dyn Fn(i64) -> bool + Sync), found: &Numbers) {
        let (kind, dnode) = (Kind::Stable, self.dnode());
        let read = Read { kind, dnode, began, covers, first_shown_ms: i64::MIN, planned_with: None };
        self.cluster.oracle.lock().note_read(read, found, self.cluster.now_ms());
    }

    /// The rows of each replica that has applied what the leader had at the start, followers included.
    pub async fn read_replicas(&self, vgroup: VgroupId) -> Result<Vec<Numbers>> {
        let began = self.cluster.oracle.lock().moment();
        let scan = Scan { began, meter: self.meter()?, vgroup, is_query: false };
        let log_end = async { self.route(vgroup)?.log_end().await };
        let end = self.request("the end of the WAL", REQUEST_MAX, Box::pin(log_end)).await?;
        sleep(CATCH_UP).await;
        let mut contents = Vec::new();
        for node in self.cluster.nodes() {
            if let Ok(vnode) = node.server.vnode(vgroup)
                && vnode.positions().end() >= end
                && vnode.sealed_at().is_none()
            {
                let (reader, scanning) =
                    (Self::new(&self.cluster, Arc::clone(&node)), self.scan(&scan, &node, &*vnode));
                contents.extend(reader.request("a scan", REQUEST_MAX, Box::pin(scanning)).await);
            }
        }
        Ok(contents)
    }

    async fn scan(&self, scan: &Scan, node: &Node, source: &dyn VnodeSource) -> Result<Numbers> {
        let Scan { began, meter: Meter { layout, stable }, vgroup, is_query } = scan;
        let vnode = node.server.vnode(*vgroup)?;
        // A replica hides rows by its own clock and KEEP, right or wrong.
        let first_shown_ms = || {
            first_kept_ms(
                node.components.clock.now_ns() / 1_000_000,
                vnode.database().options.keep_minutes[2],
            )
        };
        let first_shown_before_ms = first_shown_ms();
        let found = schema::scan(source, stable.uid).await?;
        let read = Read {
            kind: Kind::Row,
            dnode: node.boot.dnode,
            began: *began,
            covers: &|number| layout.vgroup_of(&schema::table_of(number)) == Some(*vgroup),
            first_shown_ms: first_shown_before_ms.max(first_shown_ms()),
            planned_with: is_query.then_some((self.dnode(), stable.schema.version)),
        };
        self.cluster.oracle.lock().note_read(read, &found, self.cluster.now_ms());
        Ok(found)
    }

    /// Compares the replicas as CHECK DATABASE does.
    pub async fn check(&self, vgroup: VgroupId) -> Result<()> {
        if !interfaces::digests_agree(&*self.route(vgroup)?).await? {
            self.cluster.report(Violation::ReplicasDiffer { vgroup: vgroup.0 });
        }
        Ok(())
    }

    /// Flushes every reachable replica, and applies WAL retention.
    pub async fn flush(&self) -> Result<()> {
        for &vgroup in &self.layout()?.vgroups {
            let flush = async { self.route(vgroup)?.maintain(Maintenance::Flush).await };
            self.request("FLUSH DATABASE", REQUEST_MAX, Box::pin(flush)).await?;
        }
        Ok(())
    }

    pub async fn add_column(&self) -> Result<()> {
        let change =
            StableChange::AddColumn(ColumnSpec::new(format!("c{}", self.next_slot()), DataType::Int));
        let (database, name) = (DATABASE.to_owned(), METER.to_owned());
        self.execute("ALTER STABLE", MetadataChange::AlterStable { database, name, change }).await
    }

    /// Adds one column with ALTER STABLE, or several as a write does.
    pub async fn add_columns(&self) -> Result<()> {
        let slot = self.next_slot();
        if slot % 4 == 0 {
            return self.add_column().await;
        }
        let columns = (0..3).map(|n| NeededColumn::new(format!("c{slot}_{n}"), DataType::Int)).collect();
        let tables = vec![NeededTable { name: METER.to_owned(), is_new: false, columns, tags: Vec::new() }];
        self.execute("extend", MetadataChange::ExtendStables { database: DATABASE.to_owned(), tables }).await
    }

    pub async fn shorten_keep(&self, minutes: u64) -> Result<()> {
        self.cluster.oracle.lock().begin_short_keep(minutes);
        let outcome = self.alter_keep(minutes).await;
        self.cluster.oracle.lock().end_short_keep(&outcome);
        outcome
    }

    pub async fn restore_keep(&self) -> Result<()> {
        self.alter_keep(LONG_KEEP_MINUTES).await?;
        self.cluster.oracle.lock().note_long_keep(self.cluster.now_ms());
        Ok(())
    }

    async fn alter_keep(&self, minutes: u64) -> Result<()> {
        let (name, changes) = (DATABASE.to_owned(), vec![DatabaseChange::KeepMinutes([minutes; 3])]);
        let statement = async {
            let change = MetadataChange::AlterDatabase { name, changes };
            match self.node.components.mnode.execute(ROOT, Origin::Client, change).await {
                Err(error) if error.code() == Code::OptionsNotChanged => Ok(()),
                outcome => outcome,
            }
        };
        let outcome = self.request("ALTER DATABASE", STATEMENT_MAX, Box::pin(statement)).await;
        tracing::info!(
            "KEEP {minutes}m through dnode {}: {:?}",
            self.dnode(),
            outcome.as_ref().map_err(Error::code)
        );
        outcome
    }

    /// Moves or splits a vgroup. The mnode has many valid reasons to refuse.
    pub async fn change_cluster(&self, change: ClusterChange) -> Result<()> {
        let is_split = matches!(change, ClusterChange::SplitVgroup(_));
        let statement = async {
            match self
                .node
                .components
                .mnode
                .execute(ROOT, Origin::Client, MetadataChange::Cluster(change))
                .await
            {
                Err(error) if error.code() == Code::Internal => Err(error),
                outcome => Ok(outcome),
            }
        };
        let outcome = self.request("a move or split", STATEMENT_MAX, Box::pin(statement)).await?;
        tracing::info!(
            is_split,
            error = outcome.as_ref().err().map(Error::message),
            "the statement has ended"
        );
        outcome?;
        let counts = &mut self.cluster.oracle.lock().counts;
        *if is_split { &mut counts.splits } else { &mut counts.moves } += 1;
        Ok(())
    }

    pub async fn execute(&self, name: &'static str, change: MetadataChange) -> Result<()> {
        self.request(name, STATEMENT_MAX, self.node.components.mnode.execute(ROOT, Origin::Client, change))
            .await
    }

    /// Nobody hears the answer of a node that has lost power.
    async fn request<T>(
        &self,
        name: &'static str,
        limit: Duration,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let dnode = self.dnode();
        let outcome = tokio::select! {
            biased;
            () = self.cluster.network.ended(self.node.boot) => return Err(Error::of(Code::OutcomeUnknown)),
            outcome = timeout(limit, work) => outcome,
        };
        let Ok(outcome) = outcome else {
            self.cluster.report(Violation::Hangs(format!("{name} on dnode {dnode}")));
            return Err(Error::of(Code::OutcomeUnknown));
        };
        // A wrong clock or a short KEEP puts a row out of range.
        if let Err(error) = &outcome
            && !error.may_retry()
            && error.code() != Code::TimestampOutOfRange
        {
            self.cluster.report(Violation::UnexpectedError { dnode, request: name, error: error.clone() });
        }
        outcome
    }

    /// Calls the vgroup of a row, and again its successor if it was split.
    async fn on_vgroup<T>(&self, mut layout: Arc<DatabaseInfo>, number: i64, call: Call<T>) -> Result<T> {
        loop {
            let error = match self.route(vgroup_for(&layout, &schema::table_of(number))?) {
                Ok(vgroup) => match call(vgroup).await {
                    Ok(value) => return Ok(value),
                    Err(error) => error,
                },
                Err(error) => error,
            };
            layout = self.cache().await_new_layout(&layout, error).await?;
        }
    }

    /// The version of the schema of `meter` in this node's catalog.
    pub fn schema_version(&self) -> Result<SchemaVersion> {
        Ok(self.meter()?.stable.schema.version)
    }

    pub fn cache(&self) -> CatalogCache {
        self.node.components.mnode.catalog_cache()
    }

    fn route(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        self.node.components.router.route(vgroup)
    }

    fn meter(&self) -> Result<Meter> {
        let catalog = self.cache().catalog();
        let database = catalog.database(DATABASE)?;
        Ok(Meter { layout: Arc::clone(&database.info), stable: Arc::clone(database.stable(METER)?) })
    }

    fn skips_barriers(&self) -> bool {
        self.cluster.planted == Some(Planted::ReadSkipsBarrier)
    }
}
