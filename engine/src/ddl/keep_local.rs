//! SS_KEEPLOCAL in CREATE DATABASE and ALTER DATABASE. Release 0.3.0 accepted and discarded it, so it is never refused.

use model::{DatabaseChange, Result};
use query::ast::Statement;

use crate::engine::Engine;
use crate::session::{Session, StatementContext};

impl Engine {
    /// Runs a statement that has the option. The note says why no file will move.
    pub(super) async fn define_keep_local(
        &self,
        session: &Session,
        cx: &StatementContext,
        mut statement: Statement,
        option: KeepLocal,
    ) -> Result<Option<String>> {
        if !model::is_server_database(&option.database) {
            self.define_without_keeps(session, cx, statement).await?;
            return Ok(if option.is_on { self.missing_store_note().await } else { None });
        }
        // Sessions, alarms and queues must not depend on the cold store.
        discard(&mut statement);
        if matches!(&statement, Statement::AlterDatabase { changes, .. } if changes.is_empty()) {
            self.require_owner(session, &option.database)?;
        } else {
            self.define_without_keeps(session, cx, statement).await?;
        }
        Ok(Some("SS_KEEPLOCAL has no effect: the server's own databases stay on the local disk".to_owned()))
    }

    async fn missing_store_note(&self) -> Option<String> {
        let mut dnodes = Vec::new();
        for (dnode, answer) in self.tier_reports().await {
            if answer.is_ok_and(|tier| tier.url.is_none()) {
                dnodes.push(dnode.to_string());
            }
        }
        (!dnodes.is_empty()).then(|| {
            format!(
                "SS_KEEPLOCAL is stored, but no file moves on dnodes={}, whose configuration has no [tiering]",
                dnodes.join(",")
            )
        })
    }
}

/// The option as a statement gives it.
pub(super) struct KeepLocal {
    database: String,
    is_on: bool,
}

impl KeepLocal {
    /// `None` for a statement without it.
    pub(super) fn of(statement: &Statement) -> Option<Self> {
        let (name, minutes) = match statement {
            Statement::CreateDatabase { name, options, .. } => (name, options.ss_keep_local_minutes?),
            Statement::AlterDatabase { name, changes } => (name, changes.iter().rev().find_map(minutes_of)?),
            _ => return None,
        };
        Some(Self { database: name.clone(), is_on: minutes > 0 })
    }
}

const fn minutes_of(change: &DatabaseChange) -> Option<u32> {
    if let DatabaseChange::SsKeepLocalMinutes(minutes) = change { Some(*minutes) } else { None }
}

fn discard(statement: &mut Statement) {
    match statement {
        Statement::CreateDatabase { options, .. } => options.ss_keep_local_minutes = None,
        Statement::AlterDatabase { changes, .. } => changes.retain(|change| minutes_of(change).is_none()),
        _ => {}
    }
}
