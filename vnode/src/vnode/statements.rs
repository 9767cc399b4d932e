//! The methods of a [`Vnode`] for the changes that a node of a cluster may resend in any order.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use model::{Code, Error, Origin, Result, ServiceReader, Version};
use query::source::TimeRange;

use super::Vnode;
use crate::blocking::blocking;
use crate::propose::{
    self, Ack, Answer, Checked, Context, DeleteOutcome, DeletePlan, DeleteRequest, DeleteTarget, Once,
    Overlay, TableDdl,
};
use crate::record::{ChangeAttempt, OffsetRecord};
use crate::state::VnodeState;

impl Vnode {
    /// Creates, drops or alters tables of this vnode. Returns `None` if nothing changed.
    ///
    /// # Errors
    /// See the variants of [`TableDdl`].
    #[inline(never)]
    pub fn define(&self, ddl: TableDdl, origin: Origin) -> BoxFuture<'_, Result<Option<Version>>> {
        Box::pin(self.propose_ddl(Once::new(None), ddl, origin))
    }

    /// Like [`Vnode::define`], but at most once for each id. A resend of an applied change gets its first answer, also
    /// from a sealed vnode. Once a resend is answered, no earlier attempt is applied any more.
    ///
    /// # Errors
    /// Also [`Code::OutcomeUnknown`] if the id is too old to be recognized. Any error of a
    /// resend but that and [`Code::NotLeader`] means that no attempt was applied.
    #[inline(never)]
    pub fn define_once(
        &self,
        attempt: ChangeAttempt,
        ddl: TableDdl,
        origin: Origin,
    ) -> BoxFuture<'_, Result<Option<Version>>> {
        Box::pin(self.propose_ddl(Once::new(Some(attempt)), ddl, origin))
    }

    /// Deletes rows. The range is first narrowed to the existing rows, and consumers see the narrowed range.
    ///
    /// # Errors
    /// The table does not exist.
    #[inline(never)]
    pub fn delete(&self, request: DeleteRequest) -> BoxFuture<'_, Result<DeleteOutcome>> {
        Box::pin(self.answer_delete(Once::new(None), request))
    }

    /// Like [`Vnode::delete`], but at most once for each id.
    ///
    /// # Errors
    /// See also [`Vnode::define_once`].
    #[inline(never)]
    pub fn delete_once(
        &self,
        attempt: ChangeAttempt,
        request: DeleteRequest,
    ) -> BoxFuture<'_, Result<DeleteOutcome>> {
        Box::pin(self.answer_delete(Once::new(Some(attempt)), request))
    }

    /// Admits an attempt of a change that the caller makes of writes with ids from `attempt.id` on. Returns the sequences
    /// of the producer's applied writes from there on. Earlier attempts are refused once this has returned.
    ///
    /// # Errors
    /// [`Code::OutcomeUnknown`] after a later attempt, or if the ids are too old to be
    /// recognized. For a resend, also those of a write.
    #[inline(never)]
    pub fn admit_writes(&self, attempt: ChangeAttempt) -> BoxFuture<'_, Result<Vec<u64>>> {
        Box::pin(async move {
            if attempt.number > 0 {
                // Exclusive, so that the writes of earlier attempts are applied or lost by then.
                let supersede = |state: &VnodeState, context: &Context, _: &mut Overlay| {
                    context.check_not_sealed(state)?;
                    propose::admit_writes(state, self.vgroup, attempt)?;
                    Checked::new(wal::Kind::Offset, OffsetRecord::Superseded(attempt).encode()).map(Some)
                };
                self.replica.proposer.exclusive(supersede).await?;
            }
            propose::admit_writes(&self.replica.state.read(), self.vgroup, attempt)
        })
    }

    async fn propose_ddl(&self, mut once: Once, ddl: TableDdl, origin: Origin) -> Result<Option<Version>> {
        let (must_sync, is_claim) = (ddl.defines_columns(), matches!(ddl, TableDdl::Claim { .. }));
        // An error waits for the check of the id, as for a DELETE.
        let types = self.check_table(&ddl).await;
        let hiding_ns = self.replica.clock.hiding_now_ns();
        let proposer = &self.replica.proposer;
        let check = |state: &VnodeState, context: &Context, overlay: &mut Overlay| {
            let confirmed = types.and_then(|types| types.confirm_for(state, &ddl));
            let records = confirmed.and_then(|()| -> Result<Vec<Checked>> {
                // A late attempt must not renew a claim that has ended.
                if once.is_new(state) {
                    proposer.claims.lock().admit_ddl(context, &ddl)?;
                }
                let hidden = propose::hidden_rows::before_drop(state, context, &ddl, hiding_ns)?;
                let own = propose::ddl::tables(state, context, overlay, ddl)?;
                Ok(hidden.into_iter().chain(own.into_iter().map(|it| it.with_origin(origin))).collect())
            });
            let records = state.tables.check().and(records);
            once.records(state, context, records)
        };
        let mut proposed = proposer.exclusive_all(check).await;
        if must_sync && let Ok(version) = proposed {
            proposed = proposer.sync().await.map(|()| version);
        } else if !is_claim && matches!(proposed, Ok(None)) {
            proposed = proposer.acknowledge_unchanged(Ack::Durable).await.map(|()| None);
        }
        once.answer(proposed).map(|answer| answer.version)
    }

    async fn answer_delete(&self, mut once: Once, request: DeleteRequest) -> Result<DeleteOutcome> {
        let proposed = self.propose_delete(&mut once, request).await;
        let Answer { version, affected_rows } = once.answer(proposed)?;
        let version = version.unwrap_or_else(|| self.replica.state.read().applied());
        Ok(DeleteOutcome { version, affected_rows })
    }

    async fn propose_delete(&self, once: &mut Once, request: DeleteRequest) -> Result<Option<Version>> {
        let (DeleteRequest { target, range, origin, fence, ack }, proposer) =
            (request, &self.replica.proposer);
        self.read_barrier().await?;
        let context = proposer.context(self.serving_term()?);
        let named = match &target {
            DeleteTarget::Table(name) => Some(name.clone()),
            DeleteTarget::Stable(_) | DeleteTarget::Children { .. } => None,
        };
        let plan = propose::delete::plan(&self.replica.state.read(), &context, target);
        // An error waits for the check of the id: the table may have been dropped since the first attempt.
        let counted = match plan {
            Ok(plan) => self.planner.count_rows(&plan, range).await.map(|found| (plan, found)),
            Err(error) => Err(error),
        };
        if let Ok((plan, found)) = &counted
            && let Some(time) = found.range
        {
            Box::pin(self.record_hidden_rows(plan, time)).await?;
        }
        let (is_resend, rows) = (once.is_resend(), counted.as_ref().map_or(0, |(_, found)| found.rows));
        let check = |state: &VnodeState, context: &Context| {
            let checked = counted.and_then(|(plan, found)| {
                context.check_not_sealed(state)?;
                context.check_fence(state, fence)?;
                // The table was dropped while its rows were counted. A copy of it may still have them, so the DELETE must
                // not succeed.
                if let Some(name) = named.filter(|name| !plan.covers(state, name)) {
                    return Err(Error::with(Code::TableNotExist, name));
                }
                proposer.claims.lock().admit_delete(context, |name| plan.covers(state, name))?;
                plan.checked(found.range.unwrap_or(range), origin)
            });
            once.record(state, context, checked, rows).map(|record| record.map(|it| it.with_ack(ack)))
        };
        let version = if is_resend {
            proposer.exclusive(|state, context, _| check(state, context)).await?
        } else {
            proposer.pipelined(|state, context, _| check(state, context)).await?
        };
        if version.is_none() {
            proposer.acknowledge_unchanged(ack).await?;
        }
        Ok(version)
    }

    /// Lets streams keep the results of the hidden rows that a DELETE of `time` removes.
    async fn record_hidden_rows(&self, plan: &DeletePlan, time: TimeRange) -> Result<()> {
        let (replica, now_ns) = (&self.replica, self.replica.clock.hiding_now_ns());
        let cut_offs =
            replica.state.read().cut_offs(&replica.database().options, plan.owner, None, Some(now_ns));
        let reads_owner = |reader: &ServiceReader| matches!(reader, ServiceReader::Stream { relation, .. } if *relation == plan.owner);
        if time.first >= cut_offs.latest() || !replica.service_readers().iter().any(reads_owner) {
            return Ok(());
        }
        let (owner, used) = (plan.owner, cut_offs.clone());
        let (rows, mut tables) = {
            let state = replica.state.read();
            let all = || if state.tables.exists(owner) { vec![owner] } else { state.tables.children(owner) };
            (state.store.old_rows_of(owner), plan.tables.as_deref().map_or_else(all, <[_]>::to_vec))
        };
        tables.sort_unstable();
        let hidden: BTreeMap<_, _> = blocking(move || {
            let times = rows.expired_times(&tables, &used, &BTreeSet::new(), || false)?.times;
            let lost = |(table, old): (_, Option<TimeRange>)| Some((table, old?.intersect(time)));
            Ok(tables.into_iter().zip(times).filter_map(lost).filter(|(_, lost)| !lost.is_empty()).collect())
        })
        .await?;
        let record = |state: &VnodeState, _: &Context, _: &mut Overlay| {
            propose::hidden_rows::before_delete(state, owner, cut_offs, &hidden)
        };
        match replica.proposer.exclusive(record).await {
            // A DELETE is how users make room.
            Err(error) if error.code() != Code::NoDiskSpace => Err(error),
            _ => Ok(()),
        }
    }
}
