//! A stream's query, bound to the current schemas of its source and target.

use std::sync::Arc;

use engine::service::Purpose;
use engine::{Engine, Session, StatementContext};
use model::stream::Stream;
use model::{Code, DatabaseInfo, Error, Result, StableInfo, TableSchema};
use query::ast::{CreateStream, ObjectName};
use query::source::RelationKind;
use query::stream::{FittedPlan, analyze};

#[derive(Debug)]
pub(super) struct Definition {
    pub plan: FittedPlan,
    pub target: ObjectName,
    /// The schema that `plan` was fitted to.
    pub target_schema: Arc<TableSchema>,
    pub reads_all_policies: bool,
}

impl Definition {
    pub async fn load(
        engine: &Engine,
        session: &Session,
        cx: &StatementContext,
        stream: &Stream,
        create: &Arc<CreateStream>,
    ) -> Result<Self> {
        let (database, target) = find_target(engine, stream)?;
        let relations = engine.relations(session, cx, &create.query, Purpose::Read).await?;
        let (create, session) = (Arc::clone(create), engine.plan_session(session, cx));
        let source_name = ObjectName::new(Some(&stream.source_database), stream.source_table.clone());
        let target_name = ObjectName::new(Some(&stream.target_database), stream.target_table.clone());
        let (source_uid, key_tags) = (stream.source_uid, stream.key_tags.clone());
        let reads_all_policies = !stream.reads_default_policy || create.query.chooses_policies();
        let bind = async move {
            let plan = analyze(&create, &relations, &session)?;
            let source = relations.get(plan.source())?;
            let is_same = match &source.kind {
                RelationKind::Stable(stable) => stable.uid == source_uid,
                RelationKind::Child { table, .. } | RelationKind::Normal(table) => table.uid == source_uid,
                RelationKind::System { .. } | RelationKind::View(_) => false,
            };
            if !is_same {
                return Err(dropped(&source_name));
            }
            Ok(Self {
                target: target_name,
                plan: plan.refit(&target.schema, database.options.precision, &key_tags)?,
                target_schema: Arc::clone(&target.schema),
                reads_all_policies,
            })
        };
        engine.on_query_thread(bind).await
    }
}

/// The stream's target as the catalog has it now.
pub(super) fn find_target(engine: &Engine, stream: &Stream) -> Result<(Arc<DatabaseInfo>, Arc<StableInfo>)> {
    let catalog = engine.cache().catalog();
    let database = catalog.database(&stream.target_database)?;
    let stable = database.stable_by_uid(stream.target_uid);
    let stable = stable
        .ok_or_else(|| dropped(&ObjectName::new(Some(&stream.target_database), &stream.target_table)))?;
    Ok((Arc::clone(&database.info), Arc::clone(stable)))
}

fn dropped(table: &ObjectName) -> Error {
    Error::with(Code::TableNotExist, format_args!("{table} was dropped"))
        .hint("drop the stream and create it again")
}
