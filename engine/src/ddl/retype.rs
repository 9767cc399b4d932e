//! Prepares a change of type, for MODIFY COLUMN and for writes that widen a column.
//!
//! The vnodes check the stored values again when they make the change. Checking them here first names every column that
//! fails, and leaves the targets of streams alone if one does.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use model::cold::ColdCollect as _;
use model::{
    Code, ColumnId, DataType, DatabaseInfo, Error, ErrorKind, ErrorReason, NeededColumn, NeededTable, Result,
    TableKind, TableSchema, TableUid, TypeCheck, VgroupId,
};

use super::retype_readers::{RetypeImpact, TargetChange};
use crate::engine::Engine;
use crate::resolve::{Found, FoundTable};
use crate::session::Session;

/// A super table or normal table, with the changes that nothing has refused so far.
struct Retype {
    database: Arc<DatabaseInfo>,
    vgroups: Vec<VgroupId>,
    uid: TableUid,
    schema: Arc<TableSchema>,
    /// The position in the request and the new type of each column.
    changes: BTreeMap<ColumnId, (usize, DataType)>,
    answers: Vec<Result<()>>,
}

impl Retype {
    /// Leaves out the changes that convert nothing or are not allowed. The mnode or the vnode accepts or refuses those.
    fn new(found: Found, columns: &[(&str, DataType)]) -> Option<Self> {
        let (vgroups, database, uid, schema) = match found {
            Found::Stable { database, stable } => {
                (database.vgroups.clone(), database, stable.uid, Arc::clone(&stable.schema))
            }
            Found::Table(FoundTable { database, vgroup, table }) => match &table.kind {
                TableKind::Normal { schema } => (vec![vgroup], database, table.uid, Arc::clone(schema)),
                TableKind::Child { .. } => return None,
            },
        };
        let wanted: HashMap<_, _> =
            columns.iter().enumerate().map(|(at, (name, to))| (*name, (at, *to))).collect();
        let changes = schema.columns.iter().filter(|column| !column.is_key).filter_map(|column| {
            let (at, to) = *wanted.get(column.name.as_str())?;
            (column.data_type.can_become(to) && column.modified(to).is_ok()).then_some((column.id, (at, to)))
        });
        let (changes, answers) = (changes.cold_collect(), vec![Ok(()); columns.len()]);
        Some(Self { database, vgroups, uid, schema, changes, answers })
    }

    fn types(&self) -> BTreeMap<ColumnId, DataType> {
        self.changes.iter().map(|(id, (_, to))| (*id, *to)).cold_collect()
    }

    fn refuse(&mut self, column: ColumnId, error: Error) {
        if let Some(answer) = self.changes.remove(&column).and_then(|(at, _)| self.answers.get_mut(at)) {
            *answer = Err(error);
        }
    }
}

impl Engine {
    /// Whether each of a table's `columns` may get its new type: the stored values must fit, and its topics and streams must
    /// go on working. The targets of those streams are changed now, so that no result is cut down to their old type.
    pub(crate) fn prepare_retypes<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        table: &'a str,
        columns: &'a [(&'a str, DataType)],
    ) -> BoxFuture<'a, Result<Vec<Result<()>>>> {
        Box::pin(async move {
            self.require_write(session, database)?;
            loop {
                let found = self.find(database, table).await?;
                let Some(mut retype) = found.and_then(|found| Retype::new(found, columns)) else {
                    return Ok(vec![Ok(()); columns.len()]);
                };
                if let Err(error) = self.check_stored_values(session, &mut retype).await {
                    self.await_new_layout(&retype.database, error).await?;
                    continue;
                }
                while !retype.changes.is_empty() && !self.prepare_readers(session, &mut retype).await? {}
                return Ok(retype.answers);
            }
        })
    }

    async fn check_stored_values(&self, session: &Session, retype: &mut Retype) -> Result<()> {
        let schema = Arc::clone(&retype.schema);
        let column = |(id, to): (ColumnId, DataType)| Some((schema.column_by_id(id)?.1, to));
        let Some(check) = TypeCheck::of(retype.uid, retype.types().into_iter().filter_map(column)) else {
            return Ok(());
        };
        let parsed =
            retype.types().into_iter().filter_map(column).find(|(it, to)| it.data_type.parses_to(*to));
        let vnodes = retype.vgroups.iter().map(|vgroup| self.vnode(*vgroup)).collect::<Result<Vec<_>>>()?;
        match try_join_all(Vec::from_iter(vnodes.iter().map(|vnode| vnode.misfits(&check))))
            .await
            .map_err(retry_if_unchecked)
        {
            Ok(misfits) => {
                for (column, to) in
                    misfits.concat().into_iter().filter_map(|id| column((id, *check.columns.get(&id)?)))
                {
                    retype.refuse(column.id, column.lossy_change(to));
                }
            }
            Err(error) if error.code() == Code::LossyTypeChange => {
                // The error quotes stored text, which a user without READ must not see.
                let hidden = parsed.filter(|_| self.require_read(session, &retype.database.name).is_err());
                let error = hidden.map_or(error, |(column, to)| column.lossy_change(to));
                check.columns.keys().for_each(|column| retype.refuse(*column, error.clone()));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns false if a target has refused some changes. The other targets must then be planned without them.
    async fn prepare_readers(&self, session: &Session, retype: &mut Retype) -> Result<bool> {
        let readers = self.readers_of(session, &retype.database, retype.uid).await?;
        if readers.is_empty() {
            return Ok(true);
        }
        let (schema, types) = (Arc::clone(&retype.schema), retype.types());
        let planned = self.queries.complete(async move { Ok(RetypeImpact::of(readers, &schema, types)) });
        let RetypeImpact { refused, targets } = planned.await?;
        for (column, error) in refused {
            retype.refuse(column, error);
        }
        for target in targets {
            let Err(error) = self.change_target(&target).await.map_err(retry_if_unchecked) else { continue };
            if is_server_fault(&error) {
                return Err(error);
            }
            for column in &target.source_columns {
                retype.refuse(*column, target.reader.refusal(&error));
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// Acts for the stream's owner, who need not be the source's writer.
    async fn change_target(&self, TargetChange { stream, columns, .. }: &TargetChange) -> Result<()> {
        let owner = self.cache.metadata().user(&stream.owner).map(|user| user.credential_version);
        let owner = owner.ok_or_else(|| Error::with(Code::UserNotExist, &stream.owner))?;
        let session = self.auth.owner_session(&stream.owner, owner);
        let (database, name) = (&stream.target_database, &stream.target_table);
        let types = Vec::from_iter(
            columns.iter().map(|NeededColumn { name, data_type, .. }| (name.as_str(), *data_type)),
        );
        self.prepare_retypes(&session, database, name, &types).await?.into_iter().collect::<Result<()>>()?;
        let table =
            NeededTable { name: name.clone(), is_new: false, columns: columns.clone(), tags: Vec::new() };
        self.mnode
            .extend_stables(&session.user, session.origin, database, vec![table])
            .await?
            .into_iter()
            .collect()
    }
}

/// A check of the stored values that did not finish says nothing about them, so it must not cost a writer its value. Vnodes
/// report it as a refusal only so that the mnode takes the change back.
pub(super) fn retry_if_unchecked(error: Error) -> Error {
    match error.reason() {
        Some(ErrorReason::ValuesUnchecked) => Error::text(Code::Conflict, error.message()).hint(error.help()),
        _ => error,
    }
}

/// Whether the same schema change can succeed later, or after a repair.
pub(super) fn is_server_fault(error: &Error) -> bool {
    error.may_retry()
        || matches!(error.code().kind(), ErrorKind::Damaged | ErrorKind::Internal)
        || matches!(error.code(), Code::ColdObjectLost | Code::TieringNotConfigured)
}
