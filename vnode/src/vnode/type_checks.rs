//! The methods of a [`Vnode`] that make sure that its rows survive a change of type.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, ColumnId, Error, ErrorReason, Result, TableSchema, TypeCheck};
use store::StoreSnapshot;

use super::Vnode;
use crate::propose::{TableChange, TableDdl};
use crate::scan::{misfits, unparsed_text};
use crate::state::{TypeWatch, VnodeState};

/// How long the rows are searched. Less than the mnode waits for a vnode, because it would repeat a longer search forever.
const SEARCH_MAX: Duration = Duration::from_secs(20);

/// The result of [`Vnode::check_types`]. It holds for later writes too, as long as [`Self::confirm`] says so.
#[derive(Debug, Default)]
pub(super) struct CheckedTypes(Vec<Arc<TypeWatch>>);

impl CheckedTypes {
    /// Fails if a write since the check does not fit. Call it with nothing in flight.
    pub(super) fn confirm(&self, state: &VnodeState) -> Result<()> {
        self.0.iter().try_for_each(|watch| {
            match (watch.misfit.get(), state.current_schema(watch.check.owner)) {
                (Some(column), Some(schema)) => Err(lossy(schema, &watch.check, *column)),
                _ => Ok(()),
            }
        })
    }

    /// As [`Self::confirm`] for a change of a normal table, whose columns may have changed since the check.
    pub(super) fn confirm_for(&self, state: &VnodeState, ddl: &TableDdl) -> Result<()> {
        let Some(needed) = check_of(state, ddl) else { return Ok(()) };
        let covers = |watch: &Arc<TypeWatch>| {
            watch.check.owner == needed.owner
                && needed.columns.iter().all(|(id, to)| watch.check.columns.get(id) == Some(to))
        };
        if !self.0.iter().any(covers) {
            return Err(Error::with(Code::Conflict, "the table was altered while its values were checked"));
        }
        self.confirm(state)
    }
}

impl Vnode {
    /// The columns of `check` with a stored value that does not fit their new type.
    ///
    /// # Errors
    /// [`Code::LossyTypeChange`] if the rows cannot be read, or not in time. Also for text that does not convert to a
    /// number, which the error quotes. A fault of the cold store keeps its code.
    #[inline(never)]
    pub fn misfits<'a>(&'a self, check: &'a TypeCheck) -> BoxFuture<'a, Result<Vec<ColumnId>>> {
        Box::pin(async move {
            let (store, schema) = {
                let state = self.replica.state.read();
                (state.store.snapshot(), state.current_schema(check.owner).cloned())
            };
            let Some(schema) = schema else { return Ok(Vec::new()) };
            let search = async {
                match unparsed_text(&store, &schema, check).await? {
                    Some(refusal) => Ok(Err(refusal)),
                    None => misfits(&store, &schema, check).await.map(Ok),
                }
            };
            with_search_timeout(Box::pin(search), store.has_remote_files(check.owner)).await?
        })
    }

    /// Whether writes are limited by an [`Order::GuardTypes`](crate::Order::GuardTypes).
    #[must_use]
    pub fn has_type_guards(&self) -> bool {
        !self.replica.state.read().type_guards.checks.is_empty()
    }

    /// Checks the rows for the changes that are neither applied nor guarded yet.
    pub(super) async fn check_guards(&self, checks: &[TypeCheck]) -> Result<CheckedTypes> {
        let needed = |state: &VnodeState| -> Vec<TypeCheck> {
            let is_new =
                |check: &&TypeCheck| state.is_pending(check) && !state.type_guards.checks.contains(check);
            checks.iter().filter(is_new).cloned().collect()
        };
        let checked = self.check_types(&needed).await;
        // The mnode would repeat the order for as long as the store fails.
        checked.map_err(|error| if is_of_cold_store(&error) { unchecked(error.message()) } else { error })
    }

    /// Checks the rows of a normal table, if `ddl` depends on them.
    pub(super) async fn check_table(&self, ddl: &TableDdl) -> Result<CheckedTypes> {
        if check_of(&self.replica.state.read(), ddl).is_none() {
            return Ok(CheckedTypes::default());
        }
        self.check_types(&|state| Vec::from_iter(check_of(state, ddl))).await
    }

    /// Fails with [`Code::LossyTypeChange`] unless the rows pass the checks that `needed` finds.
    fn check_types<'a>(
        &'a self,
        needed: &'a (dyn Fn(&VnodeState) -> Vec<TypeCheck> + Sync),
    ) -> BoxFuture<'a, Result<CheckedTypes>> {
        Box::pin(async move {
            self.read_barrier().await?;
            let (store, watched) = watch(&mut self.replica.state.write(), needed);
            let search = async {
                for (watch, schema) in &watched {
                    // This error quotes no values. The statement's own check does, if its user may read them.
                    if unparsed_text(&store, schema, &watch.check).await?.is_some() {
                        return Ok(Some(
                            Error::with(Code::LossyTypeChange, "text does not convert")
                                .hint("run the statement again to see the values"),
                        ));
                    }
                    if let Some(column) = misfits(&store, schema, &watch.check).await?.first() {
                        return Ok(Some(lossy(schema, &watch.check, *column)));
                    }
                }
                Ok(None)
            };
            let is_remote = watched.iter().any(|(watch, _)| store.has_remote_files(watch.check.owner));
            let refusal = with_search_timeout(Box::pin(search), is_remote).await?;
            refusal
                .map_or_else(|| Ok(CheckedTypes(watched.into_iter().map(|(watch, _)| watch).collect())), Err)
        })
    }
}

/// A watch, and the schema that its table had when it began.
type Watched = (Arc<TypeWatch>, Arc<TableSchema>);

/// Takes a snapshot, and watches the writes that follow it.
fn watch(
    state: &mut VnodeState,
    needed: &dyn Fn(&VnodeState) -> Vec<TypeCheck>,
) -> (StoreSnapshot, Vec<Watched>) {
    let watched = needed(state).into_iter().filter_map(|check| {
        let schema = Arc::clone(state.current_schema(check.owner)?);
        Some((state.watch_types(check), schema))
    });
    let watched = watched.collect();
    (state.store.snapshot(), watched)
}

/// Rows that cannot be searched refuse the change, because the mnode would retry any other error. The engine gives clients a
/// retryable code instead. A fault of the cold store keeps its code.
async fn with_search_timeout<T>(search: BoxFuture<'_, Result<T>>, has_remote_files: bool) -> Result<T> {
    let too_long = || format!("that takes more than {} s", SEARCH_MAX.as_secs());
    match tokio::time::timeout(SEARCH_MAX, search).await {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) if is_of_cold_store(&error) => Err(error),
        Ok(Err(error)) => Err(unchecked(error.message())),
        Err(_) if has_remote_files => {
            let cause = format!("{}, because files must be downloaded from the cold store", too_long());
            Err(unchecked(&cause).hint(
                "try again, since downloaded parts are cached, or first run SSMIGRATE DATABASE db TO LOCAL",
            ))
        }
        Err(_) => Err(unchecked(&too_long())),
    }
}

fn is_of_cold_store(error: &Error) -> bool {
    matches!(error.code(), Code::ColdStoreUnavailable | Code::ColdObjectLost | Code::TieringNotConfigured)
}

fn unchecked(cause: &str) -> Error {
    ErrorReason::ValuesUnchecked
        .error(cause)
        .hint("try again; a number column can also become VARCHAR(41), which needs no check")
}

/// What a change of a normal table depends on.
fn check_of(state: &VnodeState, ddl: &TableDdl) -> Option<TypeCheck> {
    let TableDdl::Alter { name, change } = ddl else { return None };
    let wanted = match change {
        TableChange::ModifyColumn { name, data_type } => vec![(name, None, *data_type)],
        TableChange::Extend(needed) => {
            let replacing = needed.iter().filter(|needed| needed.replaces.is_some());
            replacing.map(|needed| (&needed.name, needed.replaces, needed.data_type)).collect()
        }
        _ => return None,
    };
    let uid = state.tables.find(name)?.uid;
    let schema = state.tables.normal_schema(uid)?;
    let changes = wanted.into_iter().filter_map(|(name, from, to)| {
        let (_, column) = schema.column(name)?;
        from.is_none_or(|from| from == column.data_type).then_some((column, to))
    });
    TypeCheck::of(uid, changes)
}

fn lossy(schema: &TableSchema, check: &TypeCheck, id: ColumnId) -> Error {
    let change = schema.column_by_id(id).zip(check.columns.get(&id));
    change.map_or_else(|| Error::of(Code::LossyTypeChange), |((_, column), to)| column.lossy_change(*to))
}
