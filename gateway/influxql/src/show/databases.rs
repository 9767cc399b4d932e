//! SHOW DATABASES and SHOW RETENTION POLICIES.

use std::sync::Arc;

use model::{DatabaseOptions, Result, RetentionPolicy};

use super::{text, write};
use crate::context::Context;
use crate::output::{Output, Series};
use crate::scalar::Value;
use crate::source;
use crate::syntax::ast::Page;

const MINUTE_NS: u64 = 60_000_000_000;

/// The databases that the user sees, by name, as release 0.3.0 lists them.
pub(super) async fn names(cx: &Context, output: &mut Output) -> Result<()> {
    let (visible, scopes) =
        (cx.engine.visible_databases(&cx.session, |_| true), cx.engine.read_scopes(&cx.session));
    let mut databases = Vec::from_iter(visible.iter().map(|database| database.info.name.as_str()));
    databases.extend(scopes.iter().map(|scope| scope.info().name.as_str()));
    if databases.is_empty() {
        output.empty_series(Series { name: "databases", tags: &[], columns: &["name".to_owned()] });
        return Ok(());
    }
    databases.sort_unstable();
    databases.dedup();
    let names: Vec<Value> = databases.into_iter().map(text).collect();
    write(output, "databases", &["name"], &names, Page::default()).await
}

pub(super) async fn policies(cx: &Context, database: Option<&str>, output: &mut Output) -> Result<()> {
    let database = Arc::clone(cx.engine.read_scope(&cx.session, cx.database_or(database)?)?.info());
    let listed = source::listed_policies(cx, &database.name).await?;
    let columns = ["name", "duration", "shardGroupDuration", "replicaN", "default"];
    if listed.is_empty() {
        output.empty_series(Series { name: "", tags: &[], columns: &columns.map(str::to_owned) });
        return Ok(());
    }
    let values = Vec::from_iter(listed.iter().flat_map(|policy| row(policy, &database.options)));
    write(output, "", &columns, &values, Page::default()).await
}

/// The duration is the one that applies. What no statement has given the policy comes from the database.
fn row(policy: &RetentionPolicy, options: &DatabaseOptions) -> [Value; 5] {
    let kept = options.policy_keep_minutes(&policy.name);
    let shard = policy.shard_duration_ns.div_ceil(MINUTE_NS);
    let replicas = if policy.replication == 0 { options.replica.into() } else { policy.replication };
    [
        text(&policy.name),
        if kept >= options.keep_minutes_max() { text("0s") } else { duration(kept) },
        duration(if shard == 0 { options.duration_minutes } else { shard }),
        Value::Integer(replicas.into()),
        Value::Boolean(policy.name == options.default_policy_name()),
    ]
}

/// Go's form of a duration of at least an hour.
fn duration(minutes: u64) -> Value {
    text(&format!("{}h{}m0s", minutes / 60, minutes % 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_without_a_duration_shows_keep() {
        let mut options = DatabaseOptions {
            keep_minutes: [4_320, 4_320, 43_200],
            duration_minutes: 1_440,
            ..DatabaseOptions::default()
        };
        let expected =
            [text("autogen"), text("720h0m0s"), text("24h0m0s"), Value::Integer(1), Value::Boolean(true)];
        assert_eq!(row(&RetentionPolicy::new("autogen"), &options), expected);
        options.keep_minutes = [options.keep_minutes_max(); 3];
        assert_eq!(row(&RetentionPolicy::new("raw"), &options)[1], text("0s"));
    }
}
