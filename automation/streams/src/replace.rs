//! CREATE OR REPLACE MATERIALIZED VIEW of a view that exists.
//!
//! The view keeps its super table and its stream, and so its readers, grants and final results. The columns are added first,
//! and one record then changes the query. A crash in between leaves the old query with more columns.

use std::sync::Arc;

use engine::service::Purpose;
use engine::{Outcome, Session, StatementContext};
use mnode::{ColumnSpec, StableChange, StreamReplacement};
use model::stream::Stream;
use model::{Code, Error, Feature, Result};
use query::ast::CreateMaterializedView;
use query::stream::{Replacement, translate_replacement};
use routing::MetadataChange;

use crate::service::Streams;

impl Streams {
    pub(crate) async fn replace_view(
        &self,
        session: &Session,
        cx: &StatementContext,
        view: Box<CreateMaterializedView>,
        old: Arc<Stream>,
    ) -> Result<Outcome> {
        // The mnode would refuse both only after the columns have been added.
        self.engine.metadata().privileges(&session.user).require_owner(&old.owner)?;
        self.engine.metadata().level().require(Feature::ReplaceStream)?;
        self.engine.require_read(session, &old.source_database)?;
        let (name, waits) = (view.name.clone(), view.waits);
        let Replacement { sql, source_columns, added, widened } =
            self.plan_replacement(session, cx, view, Arc::clone(&old)).await?;

        let new_columns = if added.is_empty() { "" } else { ", with NULL in the new columns" };
        let mut note =
            format!("materialized view {name} is replaced; its final results stay as they are{new_columns}");
        let added = added
            .into_iter()
            .map(|(name, data_type)| StableChange::AddColumn(ColumnSpec::new(name, data_type)));
        let widened =
            widened.into_iter().map(|(name, data_type)| StableChange::ModifyColumn { name, data_type });
        let changes = Vec::from_iter(added.chain(widened));
        for change in changes {
            let (database, name) = (old.target_database.clone(), old.target_table.clone());
            self.engine
                .change_metadata(session, MetadataChange::AlterStable { database, name, change })
                .await?;
        }
        let replacement = StreamReplacement { id: old.id, old_sql: old.sql.clone(), sql, source_columns };
        self.engine.change_metadata(session, MetadataChange::replace_stream(replacement)).await?;
        // The view is replaced, so the statement must not fail any more.
        if waits && let Err(error) = self.refresh_view(session, cx, old).await {
            note = format!("{note}\nits results are not complete yet: {error}");
        }
        Ok(Outcome::Noted(note))
    }

    async fn plan_replacement(
        &self,
        session: &Session,
        cx: &StatementContext,
        view: Box<CreateMaterializedView>,
        old: Arc<Stream>,
    ) -> Result<Replacement> {
        let source = view.query.source();
        let relations = self.engine.relations(session, cx, &source, Purpose::Read).await?;
        let database = Arc::clone(self.engine.cache().catalog().database(&old.target_database)?);
        let target = database.stable_by_uid(old.target_uid).map(|stable| Arc::clone(&stable.schema));
        let target = target.ok_or_else(|| Error::with(Code::StableNotExist, &old.target_table))?;
        let planner = self.engine.plan_session(session, cx);
        let translate = async move {
            translate_replacement(&view, &old, &target, &relations, &planner)
                .map_err(|error| error.or_at(view.query_at.0))
        };
        self.engine.on_query_thread(translate).await
    }
}
