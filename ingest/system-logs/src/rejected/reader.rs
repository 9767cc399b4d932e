//! SHOW REJECTED VALUES. The query runs as root, and is limited to the databases that the user may read.

use engine::service::{Kind, Listing, SystemTable};
use engine::{Outcome, Session, StatementContext};
use futures::future::BoxFuture;
use model::{Error, REJECTED_DATABASE, Result, Value};
use query::ast::{BinaryOp, Expr, Query, REJECTED_TEXT_COLUMNS, RejectedCondition, ShowRejected, Statement};
use query::parser::parse_prepared;

use super::RejectedLog;
use super::entry::{NO_DATABASE, STABLE};

/// The columns of the result, for when there is no table to read.
const COLUMNS: [(&str, Kind); REJECTED_TEXT_COLUMNS.len() + 1] = {
    let mut columns = [("ts", Kind::Time); REJECTED_TEXT_COLUMNS.len() + 1];
    let mut at = 0;
    while at < REJECTED_TEXT_COLUMNS.len() {
        columns[at + 1] = (REJECTED_TEXT_COLUMNS[at], Kind::Text);
        at += 1;
    }
    columns
};

impl RejectedLog {
    /// Runs SHOW REJECTED VALUES. The result includes what this node has queued.
    #[inline(never)]
    pub fn show<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        show: ShowRejected,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let engine = &self.engine;
            engine.await_metadata().await?;
            let ids = self.readable_ids(session, show.database.as_deref())?;
            if !ids.is_empty() {
                self.flush().await;
                if STABLE.find(&engine.metadata())?.is_some() {
                    return engine.select(&engine.executor_session(), cx, select(&ids, show)?).await;
                }
            }
            let empty = SystemTable::new(&COLUMNS).relation(STABLE.name)?;
            engine.list_from(session, cx, Listing::of(STABLE.name), empty).await.map(Outcome::Rows)
        })
    }

    /// The values of `db_id` that the statement shows. Those of dropped databases are not among them.
    fn readable_ids(&self, session: &Session, database: Option<&str>) -> Result<Vec<i64>> {
        if let Some(name) = database {
            return Ok(vec![self.engine.readable_database(session, name)?.info.id.0.into()]);
        }
        let readable = self.engine.visible_databases(session, |access| access.read);
        let is_super = self.engine.metadata().privileges(&session.user).is_super();
        let ids = readable.iter().map(|database| i64::from(database.info.id.0));
        Ok(ids.chain(is_super.then_some(NO_DATABASE)).collect())
    }
}

/// The user's texts are bound as parameters.
fn select(database_ids: &[i64], show: ShowRejected) -> Result<Query> {
    let ids = Vec::from_iter(database_ids.iter().map(i64::to_string)).join(", ");
    let (conditions, values): (String, Vec<_>) = show.conditions.into_iter().map(condition).unzip();
    let sql = format!(
        "SELECT `ts`, `{}` FROM {REJECTED_DATABASE}.{} WHERE db_id IN ({ids}){conditions} ORDER BY `ts` DESC, `slot` DESC",
        REJECTED_TEXT_COLUMNS.join("`, `"),
        STABLE.name
    );
    match parse_prepared(&sql, Some(values))? {
        Statement::Query(query) => Ok(Query { limit: show.limit, ..*query }),
        _ => Err(Error::internal("SELECT was parsed as another statement")),
    }
}

/// The text of a further condition, and the value of its parameter.
fn condition(condition: RejectedCondition) -> (String, Expr) {
    let symbol = |op| match op {
        BinaryOp::Lt => "<",
        BinaryOp::LtEq => "<=",
        BinaryOp::Gt => ">",
        _ => ">=",
    };
    match condition {
        RejectedCondition::Text { column, is_pattern, negated, text } => {
            let test = match (is_pattern, negated) {
                (false, false) => "=",
                (false, true) => "!=",
                (true, false) => "LIKE",
                (true, true) => "NOT LIKE",
            };
            (format!(" AND `{column}` {test} ?"), Expr::Literal(Value::Text(text)))
        }
        RejectedCondition::Time(op, text) => {
            (format!(" AND `ts` {} ?", symbol(op)), Expr::Literal(Value::Text(text)))
        }
        RejectedCondition::Age(op, age) => (format!(" AND `ts` {} NOW - ?", symbol(op)), Expr::Duration(age)),
    }
}
