//! Finds the functions that read the clock. In a topic, they keep the time at which it was defined.

use model::Result;
use sql::ast::Expr;

use crate::binder::visit::any;
use crate::plan::name_alert_inputs;
use crate::topic::query::topic_select;
use crate::topic::{Parsed, TopicDefinition, parse};

impl TopicDefinition {
    /// Whether the statement uses NOW, TODAY or another function that depends on [`Self::now_ns`].
    ///
    /// # Errors
    /// If the statement does not parse.
    pub fn reads_clock(&self) -> Result<bool> {
        let query = match parse(self)? {
            Parsed::Query(query) => query,
            Parsed::Children(filter) => return Ok(filter.as_ref().is_some_and(reads_clock)),
        };
        if let Some(query) = query.standard() {
            // With no column to rename, this replaces only the functions that read the clock.
            let mut replaced = query.clone();
            name_alert_inputs(&mut replaced, "now", &|_| None)?;
            return Ok(replaced != *query);
        }
        Ok(topic_select(&query)?.0.expressions().into_iter().any(reads_clock))
    }
}

fn reads_clock(expr: &Expr) -> bool {
    any(expr, |part| matches!(part, Expr::Function { name, .. } if name == "now" || name == "today"))
}

#[cfg(test)]
mod tests {
    use model::SqlDialect::{Standard, Tdengine};
    use model::{Precision, TableUid};

    use super::*;
    use crate::topic::TopicTable;

    #[test]
    fn clock_functions_are_found_in_both_modes() {
        for (dialect, source, expected) in [
            (Tdengine, "SELECT v FROM s WHERE ts <= now", true),
            (Tdengine, "SELECT v FROM s WHERE v > 0 AND ts > TODAY() - 1d", true),
            (Tdengine, "SELECT NOW(), v FROM s", true),
            (Tdengine, "STABLE s WHERE installed < now", true),
            (Tdengine, "SELECT `now`, rand() FROM s WHERE label = 'now'", false),
            (Tdengine, "STABLE s", false),
            (Standard, "SELECT v FROM s WHERE ts <= now()", true),
            (Standard, "SELECT CURRENT_DATE, v FROM s", true),
            (Standard, "STABLE s WHERE installed < now()", true),
            (Standard, "SELECT v FROM s WHERE label = 'now' OR v IS NULL", false),
        ] {
            let definition = TopicDefinition {
                sql: format!("CREATE TOPIC t AS {source}"),
                relation: TableUid(1),
                child: None,
                kind: TopicTable::Stable,
                precision: Precision::Ms,
                columns: Vec::new(),
                zone: "UTC".to_owned(),
                now_ns: 0,
                dialect,
                has_local_days: false,
                user: None,
                database: None,
                alert: None,
                reads_default_policy: false,
            };
            assert_eq!(definition.reads_clock().unwrap(), expected, "{dialect:?}: {source}");
        }
    }
}
