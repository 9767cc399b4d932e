//! Asks the source's vgroups which rows KEEP hides or has deleted.
//!
//! A job asks after it has read the source, so the answer covers all that its query has missed. That does not hold if KEEP
//! was raised or the clock was set back in between, so such a step is repeated.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::future::try_join_all;
use model::{Clock as _, DatabaseInfo, Result, TableUid, VgroupId};
use routing::layout::vgroup_for;
use vnode::{Retention, RetentionRequest};

use super::context::{Context, NAMES_MAX};
use super::expiry::{Expiry, Loss};
use crate::source_keep::SourceKeep;

/// One table of the source.
#[derive(Clone, Copy, Debug)]
pub(super) struct TableLoss {
    pub uid: TableUid,
    pub keep_minutes: u64,
    pub loss: Loss,
}

/// Makes sure that there are answers, and that the vgroups know today's KEEP before the source and the target are read.
pub(super) async fn prepare(cx: &mut Context<'_>) -> Result<()> {
    if cx.expiry.answers.is_none() {
        summary(cx).await?;
    }
    if cx.expiry.target_keep != Some(cx.target_keep) {
        follow_target(cx).await?;
    }
    Ok(())
}

/// A vgroup must not hide the results that the step may write.
async fn follow_target(cx: &mut Context<'_>) -> Result<()> {
    let (database, request) =
        (Arc::clone(&cx.target_database), RetentionRequest::summary(cx.target_uid, None));
    let requests = Vec::from_iter(database.vgroups.iter().map(|vgroup| (*vgroup, request.clone())));
    let answers = ask(cx, database, requests).await?;
    if has_other_keep(&answers, &cx.target_database, cx.target_uid, cx.target_keep) {
        return Err(cx.repeat());
    }
    cx.expiry.target_keep = Some(cx.target_keep);
    Ok(())
}

/// Whether a vgroup does not apply the KEEP that `database` has for the tables of `relation`.
fn has_other_keep(
    answers: &[Retention],
    database: &DatabaseInfo,
    relation: TableUid,
    keep: SourceKeep,
) -> bool {
    let digest = database.options.keep_digest(relation);
    answers.iter().any(|answer| {
        answer.keep_minutes < keep.shortest_minutes || answer.keep_digest.is_some_and(|known| known != digest)
    })
}

/// The loss of all tables.
pub(super) async fn summary(cx: &mut Context<'_>) -> Result<Loss> {
    let Expiry { stream, database, .. } = &cx.expiry;
    let vgroups = if cx.plan().has_child_tables() {
        database.vgroups.to_vec()
    } else {
        vec![vgroup_for(database, &stream.source_table)?]
    };
    let request = RetentionRequest::summary(stream.source_relation(), stream.source_child());
    let requests = Vec::from_iter(vgroups.into_iter().map(|vgroup| (vgroup, request.clone())));
    let database = Arc::clone(database);
    let answers = ask(cx, database, requests).await?;
    if has_other_keep(&answers, &cx.expiry.database, cx.expiry.stream.source_relation(), cx.expiry.keep) {
        return Err(cx.repeat());
    }
    cx.expiry.answers = Some(answers.into());
    Ok(cx.expiry.summary())
}

/// Those of `tables` that exist. Call [`summary`] first.
pub(super) async fn of_tables(
    cx: &mut Context<'_>,
    tables: &[Arc<str>],
) -> Result<HashMap<Arc<str>, TableLoss>> {
    if !cx.plan().has_child_tables() {
        let (uid, keep_minutes) = (cx.expiry.stream.source_uid, cx.expiry.usual_minutes());
        let only = TableLoss { uid, keep_minutes, loss: cx.expiry.summary() };
        return Ok([(Arc::from(""), only)].into());
    }
    let (database, relation) = (Arc::clone(&cx.expiry.database), cx.expiry.stream.source_relation());
    let mut losses = HashMap::new();
    for tables in tables.chunks(NAMES_MAX) {
        let mut requests: BTreeMap<VgroupId, RetentionRequest> = BTreeMap::new();
        for table in tables {
            let request = requests.entry(vgroup_for(&database, table)?);
            request
                .or_insert_with(|| RetentionRequest::summary(relation, None))
                .names
                .push(table.to_string());
        }
        for answer in ask(cx, Arc::clone(&database), Vec::from_iter(requests)).await? {
            for table in answer.tables.iter().flatten() {
                let keep = SourceKeep::new(&database.options, Some(relation), &table.name, table.uid, None);
                if table.keep_minutes < keep.usual_minutes {
                    return Err(cx.repeat());
                }
                let loss = cx.expiry.loss(&answer, table.keep_minutes, table.deleted);
                let found = TableLoss { uid: table.uid, keep_minutes: table.keep_minutes, loss };
                losses.insert(table.name.as_str().into(), found);
            }
        }
    }
    Ok(losses)
}

/// Repeats the step if the source's database has changed or the clock has jumped since it began.
pub(super) fn confirm(cx: &mut Context<'_>) -> Result<()> {
    let (catalog, clock) = (cx.engine.cache().catalog(), cx.engine.clock());
    if !cx
        .expiry
        .is_based_on(&catalog.database(&cx.expiry.stream.source_database)?.info, clock.status().jumps)
    {
        return Err(cx.repeat());
    }
    cx.expiry.pass_time(clock.now_ns());
    Ok(())
}

async fn ask(
    cx: &mut Context<'_>,
    database: Arc<DatabaseInfo>,
    requests: Vec<(VgroupId, RetentionRequest)>,
) -> Result<Vec<Retention>> {
    let engine = cx.engine;
    let asked = requests
        .into_iter()
        .map(|(vgroup, request)| async move { engine.vnode(vgroup)?.retention(request).await });
    match try_join_all(Vec::from_iter(asked)).await {
        Ok(answers) => confirm(cx).map(|()| answers),
        Err(error) => {
            engine.await_new_layout(&database, error).await?;
            Err(cx.repeat())
        }
    }
}
