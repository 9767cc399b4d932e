//! The state of one `/ws` socket.

use std::sync::Arc;

use engine::{Outcome, Session, StatementContext};
use gateway_http::Gateway;
use model::{Result, SqlDialect, Zone};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::login::Login;
use super::results::Results;

/// What the handlers of one socket share.
pub(super) struct Connection {
    pub gateway: Gateway,
    pub login: Arc<Login>,
    pub database: Mutex<Option<String>>,
    pub zone: Mutex<Zone>,
    dialect: Mutex<SqlDialect>,
    pub results: Results,
}

impl Connection {
    pub fn new(gateway: Gateway, login: Arc<Login>) -> Self {
        Self {
            zone: Mutex::new(gateway.engine.time_zone()),
            gateway,
            login,
            database: Mutex::default(),
            dialect: Mutex::default(),
            results: Results::default(),
        }
    }

    /// The context of a statement that starts now.
    pub fn context(&self) -> StatementContext {
        let cx = self.gateway.engine.context(self.database.lock().clone(), *self.zone.lock());
        cx.with_dialect(*self.dialect.lock())
    }

    /// Keeps a statement's rows for fetching or applies its USE or SET, and returns the fields of the query reply.
    pub async fn register(&self, session: &Session, outcome: Outcome) -> Result<Value> {
        let (mut fields, note) = match outcome {
            Outcome::Rows(mut rows) => {
                let note = rows.take_note();
                (self.results.open(&self.gateway.engine, session, rows).await?, note())
            }
            Outcome::Affected(count) => (update_fields(count), String::new()),
            Outcome::Warned { affected, note } => (update_fields(affected), note),
            Outcome::Done => (update_fields(0), String::new()),
            Outcome::Noted(note) => (update_fields(0), note),
            Outcome::Use(database) => {
                *self.database.lock() = Some(database);
                (update_fields(0), String::new())
            }
            Outcome::Dialect(dialect) => {
                *self.dialect.lock() = dialect;
                (update_fields(0), String::new())
            }
            Outcome::Zone { zone, note } => {
                *self.zone.lock() = zone;
                (update_fields(0), note)
            }
        };
        if !note.is_empty() {
            fields["note"] = note.into();
        }
        Ok(fields)
    }
}

fn update_fields(affected_rows: u64) -> Value {
    json!({
        "id": 0, "is_update": true, "affected_rows": affected_rows, "precision": 0, "fields_count": 0,
        "fields_names": null, "fields_types": null, "fields_lengths": null,
        "fields_precisions": null, "fields_scales": null,
    })
}
