//! Handles a client's requests in order, and recovers from their errors.

use std::convert::Infallible;

use model::Error;
use pgwire::messages::extendedquery::ParseComplete;
use pgwire::messages::response::EmptyQueryResponse;

use super::batch::Batch;
use super::client::Client;
use super::failure::{Failure, Handled};
use super::frontend::Request;
use super::reply::Delivery;
use crate::errors::PgError;
use crate::statements::State;
use crate::tokens::Tokens;

/// Runs until the connection must end.
pub(super) async fn serve(client: &mut Client<'_>) -> Handled<Infallible> {
    let mut pipeline = Pipeline { batch: None, is_skipping: false };
    client.ready().await?;
    loop {
        let request = client.receive(false).await?;
        // Boxed, so that an idle connection does not keep its memory.
        Box::pin(pipeline.handle(client, request)).await?;
    }
}

/// The requests since the last Sync.
struct Pipeline {
    batch: Option<Batch>,
    /// Set by an error in the extended protocol. All requests before the next Sync are then ignored.
    is_skipping: bool,
}

impl Pipeline {
    async fn handle(&mut self, client: &mut Client<'_>, request: Request) -> Handled {
        if let Some(batch) = self.batch.take_if(|batch| !batch.admits(&request, client)) {
            let stored = batch.store(client).await;
            self.recover(client, stored).await?;
        }
        let handled = match request {
            Request::Terminate => return Err(Failure::Closed),
            Request::Sync => {
                self.is_skipping = false;
                return client.ready().await;
            }
            _ if self.is_skipping => return Ok(()),
            Request::Query(query) => {
                let handled = simple_query(client, &query.query).await;
                return conclude(client, handled).await;
            }
            Request::NotUtf8 { is_query: true } => return conclude(client, Err(not_utf8().into())).await,
            Request::FunctionCall => {
                let error = Error::not_supported("FunctionCall").hint("call the function in a SELECT");
                return conclude(client, Err(error.into())).await;
            }
            // The batch has admitted it, so it repeats the batch's statement.
            Request::Parse(_) if self.batch.is_some() => {
                client.socket.output.put(&ParseComplete::new());
                Ok(())
            }
            Request::Parse(parse) => client.parse(parse).await,
            Request::Bind(bind) => client.bind(bind).map_err(Failure::Error),
            Request::Describe(describe) => client.describe(describe).map_err(Failure::Error),
            Request::Execute(execute) => client.execute(execute, &mut self.batch).await,
            Request::Close(close) => {
                client.close(close);
                Ok(())
            }
            Request::NotUtf8 { is_query: false } => Err(not_utf8().into()),
            Request::Flush => client.flush().await,
            // The rest of a COPY that has failed.
            Request::CopyData(_) | Request::CopyDone | Request::CopyFail(_) => Ok(()),
        };
        client.follow_transaction();
        self.recover(client, handled).await
    }

    /// Reports an error at once, since the client's Flush will be skipped.
    async fn recover(&mut self, client: &mut Client<'_>, mut handled: Handled) -> Handled {
        // The executions before the failed request come first, and so does their error.
        if let Some(batch) = self.batch.take_if(|_| handled.is_err()) {
            handled = Box::pin(batch.store(client)).await.and(handled);
        }
        match handled {
            Ok(()) if self.batch.is_some() || !client.socket.output.is_full() => return Ok(()),
            Ok(()) => {}
            Err(Failure::Error(error)) => {
                client.report(&error);
                self.is_skipping = true;
            }
            Err(failure) => return Err(failure),
        }
        client.flush().await
    }
}

/// Runs the statements of `script` up to the first that fails.
async fn simple_query(client: &mut Client<'_>, script: &str) -> Handled {
    client.registry.close_statement("");
    client.registry.close_portal("");
    let mut next = client.state.split_first(script);
    if next.is_none() {
        client.socket.output.put(&EmptyQueryResponse::new());
    }
    if next.is_some_and(|(_, rest)| client.state.split_first(rest).is_some()) && client.state.status() != b'E'
    {
        Box::pin(check_supported(&client.state, script)).await?;
    }
    let mut unchecked_bytes = script.len();
    while let Some((sql, rest)) = next {
        if rest.len() < unchecked_bytes && client.state.status() == b'I' && Tokens::new(sql).is("DROP") {
            unchecked_bytes = Box::pin(check_definitions(&client.state, script, rest)).await?;
        }
        simple_statement(client, sql).await.map_err(|failure| failure.positioned(script, sql))?;
        // Only now, because the statement may have changed the SQL mode.
        next = client.state.split_first(rest);
    }
    Ok(())
}

/// Refuses a script with a change that Tidemark does not have, so that it does not stop halfway through a rebuild.
async fn check_supported(state: &State, script: &str) -> Handled {
    let (mut rest, mut has_same_tables) = (script, true);
    while let Some((sql, after)) = state.split_first(rest) {
        let mut words = Tokens::new(sql);
        let verb = words.take_any(&["ALTER", "COMMENT", "CREATE", "DELETE", "DROP", "RESET", "SET", "USE"]);
        if matches!(verb, Some("ALTER" | "COMMENT" | "DELETE" | "DROP")) {
            let checked = state.check_supported(sql, has_same_tables).await;
            checked.map_err(|error| Failure::Error(error).positioned(script, sql))?;
        }
        // The SQL mode decides where the later statements end.
        if matches!(verb, Some("RESET" | "SET"))
            && (words.is("ALL") || sql.to_ascii_lowercase().contains("sql_dialect"))
        {
            break;
        }
        has_same_tables &= matches!(verb, None | Some("DELETE"));
        rest = after;
    }
    Ok(())
}

/// Parses the definitions in `rest`, which follows a DROP in `script`, so that nothing is dropped for an invalid one.
/// Stops at a statement that might change the SQL mode, and returns the length of the text that is left.
async fn check_definitions(state: &State, script: &str, mut rest: &str) -> Handled<usize> {
    while let Some((sql, after)) = state.split_first(rest) {
        let mut words = Tokens::new(sql);
        if words.take_any(&["CREATE TABLE", "CREATE STABLE", "CREATE DATABASE"]).is_some() {
            state.validate(sql).await.map_err(|error| Failure::Error(error).positioned(script, sql))?;
        } else if words.take_any(&["ALTER", "CREATE", "DELETE", "DROP", "INSERT", "USE"]).is_none() {
            break;
        }
        rest = after;
    }
    Ok(rest.len())
}

async fn simple_statement(client: &mut Client<'_>, sql: &str) -> Handled {
    client.begin_statement()?;
    client.backend.shared.metrics.statements.increment(1);
    let reply = client.interrupts.guard(client.socket, client.state.run(sql)).await?;
    client.send_reply(reply, Delivery::SIMPLE).await?;
    client.follow_transaction();
    if client.socket.output.is_full() { client.flush().await } else { Ok(()) }
}

/// Ends a request that is answered with ReadyForQuery, even after an error.
async fn conclude(client: &mut Client<'_>, handled: Handled) -> Handled {
    match handled {
        Ok(()) => {}
        Err(Failure::Error(error)) => client.report(&error),
        Err(failure) => return Err(failure),
    }
    client.ready().await
}

fn not_utf8() -> PgError {
    PgError::new("22021", "invalid byte sequence for encoding \"UTF8\"").hint("send statements as UTF-8")
}
