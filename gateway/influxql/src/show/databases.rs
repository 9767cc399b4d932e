//! SHOW DATABASES and SHOW RETENTION POLICIES.

use model::{DatabaseOptions, Result};

use super::{text, write};
use crate::context::Context;
use crate::output::{Output, Series};
use crate::scalar::Value;
use crate::source;
use crate::syntax::ast::Page;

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

/// The default policy, and those that points were written to. All have the options of the database.
pub(super) async fn policies(cx: &Context, database: Option<&str>, output: &mut Output) -> Result<()> {
    let scope = cx.engine.read_scope(&cx.session, cx.database_or(database)?)?;
    let database = scope.database();
    let default = database.info.options.default_policy_name();
    let mut named = source::policies(cx, &database.info.name).await?;
    if named.remove(default) {
        cx.warn(format!(
            "the default policy includes series that were written to {default} before it had that name: a point that \
             was written both with and without the name counts twice"
        ));
    }
    let mut values = Vec::from(policy(default, &database.info.options));
    values.extend(named.iter().flat_map(|name| policy(name, &database.info.options)));
    let columns = ["name", "duration", "shardGroupDuration", "replicaN", "default"];
    write(output, "", &columns, &values, Page::default()).await
}

fn policy(name: &str, options: &DatabaseOptions) -> [Value; 5] {
    let [.., keep_minutes] = options.keep_minutes;
    let is_endless = keep_minutes >= options.keep_minutes_max();
    [
        text(name),
        if is_endless { text("0s") } else { duration(keep_minutes) },
        duration(options.duration_minutes),
        Value::Integer(options.replica.into()),
        Value::Boolean(name == options.default_policy_name()),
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
    fn keep_is_shown_as_the_duration() {
        let mut options = DatabaseOptions {
            keep_minutes: [4_320, 4_320, 43_200],
            duration_minutes: 1_440,
            ..DatabaseOptions::default()
        };
        let expected =
            [text("autogen"), text("720h0m0s"), text("24h0m0s"), Value::Integer(1), Value::Boolean(true)];
        assert_eq!(policy("autogen", &options), expected);
        options.keep_minutes = [options.keep_minutes_max(); 3];
        assert_eq!(policy("raw", &options)[1], text("0s"));
    }

    #[test]
    fn autogen_is_the_default_policy_only_if_the_database_names_none() {
        let options = DatabaseOptions { default_policy: Some("year".into()), ..DatabaseOptions::default() };
        assert_eq!(policy("year", &options)[4], Value::Boolean(true));
        assert_eq!(policy("autogen", &options)[4], Value::Boolean(false));
    }
}
