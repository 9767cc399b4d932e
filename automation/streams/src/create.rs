//! CREATE STREAM: checks the query and the target, creates a missing target, and stores the stream.

use std::sync::Arc;

use engine::service::{Found, Purpose};
use engine::{Outcome, Session, StatementContext};
use mnode::{ColumnSpec, StableSpec, StreamChange};
use model::stream::{Backfill, Stream, StreamId, StreamProgress};
use model::{Code, ColumnDef, DatabaseInfo, Error, Result, TableSchema, TableUid};
use query::ast::{CreateStream, ObjectName};
use query::parser::parse_create_stream;
use query::source::{Relation, RelationKind};
use query::stream::{FittedPlan, Partitioning, StreamPlan, analyze};
use routing::MetadataChange;

use crate::service::Streams;
use crate::source_keep::{SourceKeep, TooLong};
use crate::stored_rows;
use crate::vgroups::source_log_ends;

impl Streams {
    pub(crate) async fn create_stream(
        &self,
        session: &Session,
        cx: &StatementContext,
        create: Box<CreateStream>,
    ) -> Result<Outcome> {
        let create = Arc::new(query::stream::with_stored_side(*create)?);
        let typed_name = create.translation.as_ref().map(|translation| &translation.name);
        let home = typed_name.and_then(|name| named_database(cx, name));
        if let Some(outcome) = self.check_stream_name(session, &create, home)? {
            return Ok(outcome);
        }
        let target = &create.target;
        let target_database = cx.database_of(target)?;
        // A stream reads its target to find the rows that differ.
        self.engine
            .require_write(session, target_database)
            .and_then(|()| self.engine.require_read(session, target_database))
            .map_err(|error| error.or_at(target.at.0))?;
        let (plan, source) = Box::pin(self.analyze_new_stream(session, cx, &create)).await?;
        if let Some(home) = home.filter(|home| *home != source.database.name && *home != target_database) {
            return Err(Error::not_supported(format_args!(
                "a stream in {home} that neither reads nor writes it"
            ))
            .hint("name the database of the source or the target, or none")
            .or_at(typed_name.and_then(|name| name.at.0)));
        }
        let (source_uid, source_parent) = match &source.kind {
            RelationKind::Stable(stable) => (stable.uid, None),
            RelationKind::Child { table, stable } => (table.uid, Some(stable.uid)),
            RelationKind::Normal(table) => (table.uid, None),
            RelationKind::System { .. } | RelationKind::View(_) => {
                return Err(Error::with(Code::InvalidStreamQuery, "the source must be a table"));
            }
        };
        let policy = source.schema().and_then(|schema| schema.sole_policy());
        let keep =
            SourceKeep::new(&source.database.options, source_parent, source.name(), source_uid, policy);
        let keep_note = check_keep(&create, &plan, keep)?;
        let database = self.engine.readable_database(session, target_database);
        let database = Arc::clone(&database.map_err(|error| error.or_at(target.at.0))?.info);
        // Before the offsets are taken, so that it counts no row that the stream will process.
        let kept_from = self.target_kept_from(&database, target, cx.now_ns).await?;
        let note = Box::pin(stored_rows::note(&self.engine, session, cx, &create, &plan, kept_from)).await;
        // Before the target is created, so that an offline source vgroup leaves nothing behind.
        let offsets = source_log_ends(&self.engine, &source.database.name).await?;
        let mut stored = Box::new(CreateStream::clone(&create));
        let prepared = self.prepare_stream_target(session, &database, &mut stored, plan).await;
        let (target_uid, fitted) = prepared.map_err(|error| error.or_at(target.at.0))?;
        self.engine.check_no_doubled_series(&source, &database, target_uid, &fitted).await?;
        let stream = Stream {
            id: StreamId::default(),
            name: create.name.clone(),
            owner: session.user.to_string(),
            sql: stored.sql,
            database: cx.database.clone(),
            zone: query::zone_text(cx.zone),
            source_database: source.database.name.clone(),
            source_table: source.name().to_owned(),
            source_uid,
            source_parent,
            source_columns: source.schema().map(|schema| create.source_columns(schema)).unwrap_or_default(),
            target_database: target_database.to_owned(),
            target_table: target.name.clone(),
            target_uid,
            key_tags: fitted.key_tag_names(),
            created_ns: cx.now_ns,
            paused: false,
            epoch: 0,
            keep_changed_ns: 0,
            reads_default_policy: false,
            progress: StreamProgress {
                offsets,
                backfill: create.fill_history.then(Backfill::default),
                ..StreamProgress::default()
            },
        };
        let change = StreamChange::Create { stream: Box::new(stream), if_not_exists: create.if_not_exists };
        match self.engine.change_metadata(session, MetadataChange::Stream(change)).await {
            Err(error) if matches!(error.code(), Code::StreamCycle | Code::StreamTargetInvalid) => {
                Err(error.or_at(target.at.0))
            }
            result => result.map(|()| outcome(&create, [keep_note, note])),
        }
    }

    /// Checks that the name is free and that there is room. `home` is the database in the name. `Some` is
    /// the outcome of IF NOT EXISTS.
    fn check_stream_name(
        &self,
        session: &Session,
        create: &CreateStream,
        home: Option<&str>,
    ) -> Result<Option<Outcome>> {
        let metadata = self.engine.metadata();
        let Some(known) = metadata.stream(&create.name) else {
            return metadata.check_room_for_stream().map(|()| None);
        };
        if !metadata.privileges(&session.user).sees_stream(known) {
            return Err(Error::with(Code::StreamExists, &create.name).hint("choose another name"));
        }
        if home.is_some_and(|home| !is_in_database(known, home)) {
            return Err(Error::with(Code::StreamExists, &create.name)
                .hint("the names of streams are unique across databases: choose another name"));
        }
        if !create.if_not_exists {
            return Err(Error::with(Code::StreamExists, &create.name));
        }
        let is_same = parse_create_stream(&known.sql).is_ok_and(|known| {
            let (sql, translation) = (create.sql.clone(), create.translation.clone());
            // A match by name has added its list of columns.
            let columns = if create.columns.is_empty() { Vec::new() } else { known.columns };
            CreateStream { if_not_exists: true, columns, sql, translation, ..known } == *create
        });
        let with = if is_same { "" } else { " with another definition" };
        Ok(Some(Outcome::Noted(format!("stream {} exists{with}, nothing was changed", create.name))))
    }

    /// Authorizes and checks the query. Returns its plan and the table that it reads.
    async fn analyze_new_stream(
        &self,
        session: &Session,
        cx: &StatementContext,
        create: &Arc<CreateStream>,
    ) -> Result<(StreamPlan, Relation)> {
        let relations = self.engine.relations(session, cx, &create.query, Purpose::Read).await?;
        let (create, session) = (Arc::clone(create), self.engine.plan_session(session, cx));
        self.engine
            .on_query_thread(async move {
                let plan = analyze(&create, &relations, &session)?;
                let source = relations.get(plan.source())?.clone();
                Ok((plan, source))
            })
            .await
    }

    /// The first timestamp that the target's KEEP allows.
    async fn target_kept_from(
        &self,
        database: &DatabaseInfo,
        target: &ObjectName,
        now_ns: i64,
    ) -> Result<i64> {
        let options = &database.options;
        let minutes = match self.engine.find(&database.name, &target.name).await? {
            Some(Found::Stable { stable, .. }) => {
                options.shortest_inherited_minutes(Some(stable.uid), stable.schema.sole_policy())
            }
            _ => options.policy_keep_minutes(""),
        };
        Ok(*options.accepted_ticks_within(minutes, now_ns).start())
    }

    /// Creates the target if it is missing, and checks that the stream's results fit it. `create` may get a list of columns.
    async fn prepare_stream_target(
        &self,
        session: &Session,
        database: &DatabaseInfo,
        create: &mut CreateStream,
        mut plan: StreamPlan,
    ) -> Result<(TableUid, FittedPlan)> {
        let target = create.target.clone();
        let (precision, database) = (database.options.precision, database.name.as_str());
        let mut found = self.engine.find(database, &target.name).await?;
        if found.is_none() {
            let schema = plan.target_schema()?;
            // A stream that is refused must not leave a table behind.
            plan.clone().fit(&schema, precision)?;
            let spec = stable_spec(database, &target.name, &schema);
            self.engine.change_metadata(session, MetadataChange::CreateStable(spec)).await?;
            found = self.engine.find(database, &target.name).await?;
        }
        match found {
            Some(Found::Stable { stable, .. }) => {
                plan.match_by_name(create, &stable.schema)?;
                plan.fit(&stable.schema, precision).map(|fitted| (stable.uid, fitted))
            }
            Some(Found::Table(_)) => {
                Err(Error::with(Code::StreamTargetInvalid, format_args!("{target} is not a super table"))
                    .hint("name a super table, or a new one for the stream to create"))
            }
            None => Err(Error::with(Code::StableNotExist, &target.name)),
        }
    }
}

/// Refuses windows that KEEP cannot hold. If only single tables would lose their results, it returns a note.
fn check_keep(create: &CreateStream, plan: &StreamPlan, keep: SourceKeep) -> Result<Option<String>> {
    let check = |minutes| TooLong::check(create, plan.precision(), minutes);
    let is_per_table = plan.partitioning() == Partitioning::PerTable;
    let needed = match (keep.depends_on_policy, is_per_table) {
        // The source may have no series in the shorter policies.
        (true, _) => keep.longest_minutes,
        (false, true) => keep.usual_minutes,
        (false, false) => keep.shortest_minutes,
    };
    if let Some(found) = check(needed) {
        return Err(Error::with(Code::InvalidStreamQuery, found.cause).hint(found.remedy));
    }
    Ok(check(keep.shortest_minutes).map(|found| format!("in some tables {}; {}", found.cause, found.remedy)))
}

/// Joins `notes` with what a translated statement does differently.
fn outcome(create: &CreateStream, notes: [Option<String>; 2]) -> Outcome {
    let translation = create.translation.as_ref().filter(|translation| !translation.differences.is_empty());
    let differences = translation.map(|translation| {
        format!("stream {} differs from TDengine: {}", create.name, translation.differences.join("; "))
    });
    let notes =
        notes.into_iter().flatten().chain(differences).reduce(|first, second| format!("{first}; {second}"));
    notes.map_or(Outcome::Done, Outcome::Noted)
}

fn stable_spec(database: &str, name: &str, schema: &TableSchema) -> StableSpec {
    let spec = |column: &ColumnDef| ColumnSpec {
        is_key: column.is_key,
        ..ColumnSpec::new(column.name.clone(), column.data_type)
    };
    StableSpec {
        database: database.to_owned(),
        name: name.to_owned(),
        if_not_exists: true,
        columns: schema.columns.iter().map(spec).collect(),
        tags: schema.tags.iter().map(spec).collect(),
        comment: None,
    }
}

/// The database in the name of a stream, if one was written.
pub(crate) fn named_database<'a>(cx: &'a StatementContext, name: &'a ObjectName) -> Option<&'a str> {
    name.database.as_ref().and(cx.database_of(name).ok())
}

/// Whether `database.name` can name the stream.
pub(crate) fn is_in_database(stream: &Stream, database: &str) -> bool {
    stream.source_database == database || stream.target_database == database
}
