//! Runs calls that have to take effect in order.

use engine::{IngestProtocol, RejectedSource};
use model::rules::{Call, CallId, HeldCall, Originator, Reply, Request};
use model::{Code, Error, Result};
use row_writer::{Stored, is_bad_content};

use super::{Batch, Owner, debug, rpc};
use crate::data::{self, TableAccess};
use crate::log::LogWrite;
use crate::service::RuleState;

/// A write that has been queued.
enum Write {
    Rows(Stored),
    Log(LogWrite),
}

pub(super) struct Sequence<'a> {
    batch: &'a Batch<'a>,
    /// Each with its position in the batch.
    requests: Vec<(usize, &'a Request)>,
    table: TableAccess<'a>,
}

impl<'a> Sequence<'a> {
    pub fn new(batch: &'a Batch<'a>) -> Self {
        Self { batch, requests: Vec::new(), table: TableAccess::new(batch.rules) }
    }

    pub fn push(&mut self, position: usize, request: &'a Request) {
        self.requests.push((position, request));
    }

    /// Returns each result with the position of its request.
    pub async fn run(mut self) -> Vec<(usize, Result<Reply>)> {
        let requests = std::mem::take(&mut self.requests);
        if let Some(written) = self.save_together(&requests).await {
            let reply = written.map(|()| Reply::Done);
            return requests.iter().map(|(position, _)| (*position, reply.clone())).collect();
        }
        let (mut replies, mut writes) = (Vec::with_capacity(requests.len()), Vec::new());
        let mut outage: Option<Error> = None;
        for (position, request) in requests {
            // A call that overtook one that will be resent would make the leader take that one for applied.
            if matches!(request.call, Call::Alarm(_) | Call::Held { call: HeldCall::SaveState(_), .. })
                && let Some(error) = &outage
            {
                replies.push((position, Err(error.clone())));
                continue;
            }
            let owner = match self.authorize(request) {
                Ok(owner) => owner,
                Err(error) => {
                    replies.push((position, Err(error)));
                    continue;
                }
            };
            match self.queue_write(owner, request).await {
                Some(Ok(stored)) => writes.push((position, stored)),
                Some(Err(error)) => replies.push((position, Err(of_writer(error)))),
                None => {
                    if !writes.is_empty() {
                        finish(self.batch.rules, &mut writes, &mut replies).await;
                        self.table.rows_written();
                    }
                    let id = self.batch.ids.get(position).copied();
                    // Boxed, so that the many sequences that only write stay small.
                    let reply = Box::pin(self.execute(owner, request, id)).await.map_err(of_writer);
                    outage =
                        outage.or_else(|| reply.as_ref().err().filter(|error| error.may_retry()).cloned());
                    replies.push((position, reply));
                }
            }
        }
        finish(self.batch.rules, &mut writes, &mut replies).await;
        replies
    }

    /// The common result of several calls that all save telemetry. `None` if they need to run one by one.
    async fn save_together(&mut self, requests: &[(usize, &Request)]) -> Option<Result<()>> {
        let [(_, first), _, ..] = requests else { return None };
        let Call::SaveTelemetry { originator: common, .. } = &first.call else { return None };
        let (mut all, mut authorized, mut owner) = (Vec::with_capacity(requests.len()), None, None);
        for (_, request) in requests {
            let Call::SaveTelemetry { originator, ts_ns, data } = &request.call else { return None };
            if originator != common || request.mark != first.mark {
                return None;
            }
            if authorized.replace(request.chain) != Some(request.chain) {
                owner = Some(self.authorize(request).ok()?);
            }
            all.push((&**data, *ts_ns));
        }
        self.table.save_all_telemetry(&source(owner?, common), common, &all, first.mark).await
    }

    /// Alarms and held messages check their own privileges.
    fn authorize(&self, request: &Request) -> Result<&'a Owner> {
        let batch: &'a Batch<'a> = self.batch;
        let owner =
            batch.owners.get(&request.chain).ok_or_else(|| Error::internal("a chain has no owner"))?;
        let owner = owner.as_ref().map_err(Error::clone)?;
        match &request.call {
            Call::SaveTelemetry { originator, .. }
            | Call::SaveAttributes { originator, .. }
            | Call::DeleteAttributes { originator, .. }
            | Call::RpcRequest { originator, .. }
            | Call::RpcReply { originator, .. } => {
                data::require_table(originator)?;
                data::require_write(&batch.metadata, &owner.session.user, &originator.database)?;
            }
            Call::Latest { originator, .. } | Call::History { originator, .. } => {
                data::require_table(originator)?;
                batch.rules.engine.require_read(&owner.session, &originator.database)?;
            }
            Call::Device { database, .. } => batch.rules.engine.require_read(&owner.session, database)?,
            Call::Enqueue { .. } | Call::Alarm(_) | Call::Held { .. } | Call::Debug(_) => {}
        }
        Ok(owner)
    }

    /// `None` unless the call is a write of rows.
    async fn queue_write(&mut self, owner: &Owner, request: &Request) -> Option<Result<Write>> {
        let rules = self.batch.rules;
        Some(match &request.call {
            Call::SaveTelemetry { originator, ts_ns, data } => {
                let source = source(owner, originator);
                self.table
                    .save_telemetry(&source, originator, (data, *ts_ns), request.mark)
                    .await
                    .map(Write::Rows)
            }
            Call::Enqueue { queue, queued } => rules.start_enqueue(queue, queued).await.map(Write::Log),
            Call::Debug(event) => Box::pin(debug::queue(rules, &owner.chain, event)).await.map(Write::Rows),
            _ => return None,
        })
    }

    async fn execute(&mut self, owner: &Owner, request: &Request, id: Option<CallId>) -> Result<Reply> {
        let (rules, table) = (self.batch.rules, &mut self.table);
        match &request.call {
            Call::SaveAttributes { originator, scope, data, is_only_changes } => {
                let source = source(owner, originator);
                table
                    .save_attributes(&source, originator, *scope, data, *is_only_changes)
                    .await
                    .map(Reply::Json)
            }
            Call::DeleteAttributes { originator, scope, keys } => {
                table.delete_attributes(originator, *scope, keys).await.map(Reply::Json)
            }
            Call::Device { database, name } => {
                Ok(Reply::Device(table.device(database, name).await?.map(Box::new)))
            }
            Call::Latest { originator, keys } => table.latest(originator, keys).await.map(Reply::Points),
            Call::History { originator, query } => table.history(originator, query).await.map(Reply::Points),
            Call::Alarm(_) => rules.alarm_call(&owner.session, request, id).await,
            Call::Held { .. } => rules.held_call(request, id).await,
            Call::RpcRequest { originator, body, is_one_way, timeout_ms } => {
                rpc::request(rules, originator, body, (!is_one_way).then_some(*timeout_ms)).await
            }
            Call::RpcReply { originator, request_id, body } => {
                rpc::reply(rules, originator, request_id, body).await
            }
            Call::SaveTelemetry { .. } | Call::Enqueue { .. } | Call::Debug(_) => {
                Err(Error::internal("a write was not queued"))
            }
        }
    }

    /// The database and name of its table, if a call needs to look that up.
    fn table_to_look_up(&self) -> Option<(&'a str, &'a str)> {
        self.requests.iter().find_map(|&(_, request)| match &request.call {
            Call::SaveTelemetry { originator, .. } if !originator.stable.is_empty() => None,
            Call::SaveTelemetry { originator, .. }
            | Call::DeleteAttributes { originator, .. }
            | Call::Latest { originator, .. }
            | Call::History { originator, .. } => {
                Some((originator.database.as_str(), originator.name.as_str()))
            }
            Call::Device { database, name } => Some((database.as_str(), name.as_str())),
            _ => None,
        })
    }
}

/// Makes one request to each vgroup. If that fails, each sequence looks its table up itself and gets its own error.
pub(super) async fn look_up_tables(batch: &Batch<'_>, sequences: &mut [Sequence<'_>]) {
    let (mut names, mut tables) = (Vec::new(), Vec::new());
    for sequence in sequences {
        if let Some((database, name)) = sequence.table_to_look_up()
            && let Ok(database) = batch.metadata.catalog().database(database)
        {
            names.push((database.info.id, name));
            tables.push(&mut sequence.table);
        }
    }
    if !names.is_empty() {
        let found = batch.rules.engine.lookup_tables(&names).await.unwrap_or_default();
        for (table, found) in tables.into_iter().zip(found) {
            table.set_found(found);
        }
    }
}

/// What the rejected log says about the values of a chain.
fn source<'a>(owner: &'a Owner, originator: &'a Originator) -> RejectedSource<'a> {
    RejectedSource {
        table: &originator.name,
        user: &owner.chain.owner,
        device: &originator.name,
        client: &owner.chain.name,
        ..RejectedSource::new(IngestProtocol::RuleChain, &originator.database)
    }
}

async fn finish(
    rules: &RuleState,
    writes: &mut Vec<(usize, Write)>,
    replies: &mut Vec<(usize, Result<Reply>)>,
) {
    for (position, write) in writes.drain(..) {
        let written = match write {
            Write::Rows(stored) => stored.all().await,
            Write::Log(write) => write.finish(rules).await,
        };
        replies.push((position, written.map(|()| Reply::Done).map_err(of_writer)));
    }
}

/// The writer reports bad data as a bad MQTT message, which it need not have been.
fn of_writer(error: Error) -> Error {
    let code = error.code();
    if !is_bad_content(&error) {
        return error;
    }
    let detail = error.message().trim_start_matches(code.message()).trim_start_matches(": ");
    Error::text(Code::NodeFailed, format!("cannot save the data: {detail}")).hint(error.help())
}
