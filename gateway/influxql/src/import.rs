//! The server's side of `tidemark import URL`.

use std::sync::Arc;

use engine::{Engine, Session};
use futures::future::BoxFuture;
use model::{Code, Error, Result};
use proto::influx::define_request::Definition;
use proto::influx::{DefineRequest, DefineResponse};

use crate::context::Context;
use crate::{change, continuous};

/// Creates a retention policy or a continuous query that InfluxDB has, with the privileges of `session`.
#[inline(never)]
pub fn define(
    engine: Arc<Engine>,
    session: Session,
    request: DefineRequest,
) -> BoxFuture<'static, Result<DefineResponse>> {
    Box::pin(async move {
        engine.await_metadata().await?;
        let (queue, _receiver) = engine.result_queue();
        let mut cx = Context::new(Arc::clone(&engine), session, queue).await?;
        cx.describe("/* InfluxQL import */".to_owned());
        let defined = engine.on_query_thread(async move { run(&cx, &request).await }).await;
        defined.map_err(|error| engine.retry_if_stale(error))
    })
}

async fn run(cx: &Context, request: &DefineRequest) -> Result<DefineResponse> {
    let mut response = match &request.definition {
        Some(Definition::Policy(definition)) => {
            let policy = request.policies.iter().find(|policy| policy.name == definition.name);
            let policy =
                policy.ok_or_else(|| Error::with(Code::InvalidMessage, "the policy is not listed"))?;
            change::import_policy(cx, &request.database, policy, definition).await?
        }
        Some(Definition::ContinuousQuery(text)) => continuous::import_query(cx, request, text).await?,
        None => DefineResponse::default(),
    };
    response.notes.extend(cx.take_warnings());
    let database = cx.database_info(&request.database)?;
    database.options.default_policy_name().clone_into(&mut response.default_policy);
    database.options.untagged_policy_name().clone_into(&mut response.untagged_policy);
    Ok(response)
}
