//! CREATE, ALTER and DROP RETENTION POLICY. Only ALTER shortens what existing points keep. None deletes the rows
//! of a table that points did not create.

use ingest::{POINT_TIME, stored_policy};
use model::{
    Code, DatabaseChange, DatabaseInfo, DatabaseOptions, Error, Result, RetentionPolicy, minutes_text,
    quote_name, quote_text,
};
use query::ast::Statement;

use super::duration::{self, alter_hint, asked_minutes, granted_minutes, keep_minutes};
use super::{delete, execute, owned};
use crate::context::Context;
use crate::source;
use crate::syntax::Name;
use crate::syntax::ast::Policy;

/// A policy that no statement has defined yet takes this definition, although writes may have begun it.
pub(super) async fn create(cx: &Context, database: &str, policy: &Policy) -> Result<()> {
    let (database, name) = (owned(cx, database)?, policy.name.as_deref().unwrap_or_default());
    let (options, asked) = (&database.options, asked_minutes(policy)?);
    if name.is_empty() {
        return Err(Error::text(Code::InvalidDatabaseOption, "invalid name").hint("give the policy a name"));
    }
    let kept = options.policy_keep_minutes(name);
    let granted = asked.map_or(kept, |asked| granted_minutes(options, asked));
    let keeps_longer = granted < kept && has_points(cx, &database, name).await?;
    if options.policies.get(name).is_some_and(|stored| *stored != RetentionPolicy::new(name)) {
        if granted != kept && !keeps_longer {
            let error = duration::conflict("retention policy already exists", &database, name);
            return Err(error.hint(alter_hint(&database, name, granted)));
        }
        if policy.default && name != options.default_policy_name() {
            return Err(other_default(&database, name));
        }
        return apply(cx, &database, name, policy, Vec::new()).await;
    }
    let defined = if keeps_longer { RetentionPolicy::new(name) } else { duration::defined(name, policy) };
    let changes = changes(cx, &database, defined, policy).await?;
    apply(cx, &database, name, policy, changes).await
}

pub(super) async fn alter(cx: &Context, database: &str, policy: &Policy) -> Result<()> {
    let (database, name) = (owned(cx, database)?, policy.name.as_deref().unwrap_or_default());
    let (options, asked) = (&database.options, asked_minutes(policy)?);
    let name = match stored_policy(options, name) {
        "" => options.untagged_policy_name(),
        name => name,
    };
    let known = match options.policies.get(name) {
        Some(stored) => Some(stored.clone()),
        None => source::listed_policies(cx, &database.name).await?.into_iter().find(|it| it.name == name),
    };
    let Some(mut altered) = known else {
        return Err(Error::text(Code::InvalidDatabaseOption, format!("retention policy not found: {name}"))
            .hint("SHOW RETENTION POLICIES lists the others"));
    };
    if asked.is_some() {
        altered.duration_ns = duration::defined(name, policy).duration_ns;
    }
    if policy.shard_duration_ns.is_some() || altered.shard_duration_ns == 0 {
        altered.shard_duration_ns = duration::altered_shard_ns(options, name, policy);
    }
    altered.replication = policy.replication.unwrap_or(altered.replication);
    let changes = changes(cx, &database, altered, policy).await?;
    check_shortening(cx, &database, name, &changes).await?;
    apply(cx, &database, name, policy, changes).await
}

/// Drops the series first, so that a statement that failed halfway can be repeated.
pub(super) async fn drop(cx: &Context, database: &str, name: &str) -> Result<()> {
    let database = match owned(cx, database) {
        Err(error) if error.code() == Code::DatabaseNotExist => return Ok(()),
        found => found?,
    };
    // No policy has this name, and in `_rp` it would mean the untagged one.
    if name.is_empty() {
        return Ok(());
    }
    let tag = tag_of(&database.options, name);
    if let Some(table) = source::foreign_stable(cx, &database.name, tag).await? {
        let name = format!("{}.{}", quote_name(&database.name), quote_name(&table));
        let remedy = match tag {
            "" => "delete them in SQL".to_owned(),
            _ => format!("run DELETE FROM {name} WHERE _rp = {} in SQL", quote_text(tag)),
        };
        return Err(deletes_foreign_rows("dropping the retention policy", &table)
            .hint(format!("first {remedy}; to remove only old rows, set a KEEP instead")));
    }
    for measurement in source::in_stored_policy(cx, &database.name, tag)? {
        delete::drop_all_series(cx, &measurement).await?;
    }
    let mut changes = vec![DatabaseChange::DropPolicy(name.to_owned())];
    // As in InfluxDB, no other policy gets the writes that name none.
    if name == database.options.default_policy_name() {
        changes.push(DatabaseChange::UsePolicy(name.to_owned()));
    }
    change(cx, &database, changes).await
}

/// Refuses `changes` if they shorten the policy `name` so that a table that points did not create loses rows, now or later.
async fn check_shortening(
    cx: &Context,
    database: &DatabaseInfo,
    name: &str,
    changes: &[DatabaseChange],
) -> Result<()> {
    let (before, mut after) = (&database.options, database.options.clone());
    changes.iter().for_each(|change| change.apply(&mut after));
    let minutes = after.policy_keep_minutes(name);
    if minutes >= before.policy_keep_minutes(name) {
        return Ok(());
    }
    let Some(table) = source::expiring_foreign_table(cx, database, tag_of(before, name)).await? else {
        return Ok(());
    };
    Err(deletes_foreign_rows(&format!("a duration of {}", minutes_text(minutes)), &table)
        .hint("first give that table its own KEEP in SQL, with ALTER STABLE or ALTER TABLE .. KEEP"))
}

fn deletes_foreign_rows(cause: &str, table: &str) -> Error {
    let text =
        format!("{cause} would delete rows of the table {table}, whose time column is not {POINT_TIME}");
    Error::text(Code::InvalidDatabaseOption, text)
}

/// The changes that store `policy`.
async fn changes(
    cx: &Context,
    database: &DatabaseInfo,
    mut policy: RetentionPolicy,
    statement: &Policy,
) -> Result<Vec<DatabaseChange>> {
    let (options, name) = (&database.options, policy.name.clone());
    let mut changes = Vec::new();
    if name == options.untagged_policy_name() {
        // The duration of a database's only policy is its KEEP, so that SQL shows it and can change it. But KEEP would
        // also shorten the tables that have their own.
        if let Some(asked) = policy.minutes().filter(|_| statement.duration_ns.is_some())
            && (options.table_keeps.is_empty() || asked >= options.keep_minutes[2])
            && options.policies.list.iter().all(|stored| stored.name == name)
            && source::policies(cx, &database.name).await?.iter().all(|other| *other == name)
        {
            let keep = keep_minutes(options, asked);
            changes
                .extend((keep != options.keep_minutes[2]).then_some(DatabaseChange::KeepMinutes([keep; 3])));
            policy.duration_ns.take_if(|_| keep == granted_minutes(options, asked));
        }
    } else if statement.default && can_become_untagged(cx, database, &name, policy.minutes()).await? {
        changes = untag(options, &name);
    }
    changes.push(DatabaseChange::SetPolicy(policy));
    changes.extend(statement.default.then_some(DatabaseChange::UsePolicy(name)));
    Ok(changes)
}

/// The other protocols write without `_rp`. While no point would change its policy, a new default policy gets their rows.
async fn can_become_untagged(
    cx: &Context,
    database: &DatabaseInfo,
    name: &str,
    minutes: Option<u64>,
) -> Result<bool> {
    let options = &database.options;
    let shortens =
        minutes.is_some_and(|asked| granted_minutes(options, asked) < options.policy_keep_minutes(""));
    Ok(!(source::has_points(cx, &database.name, "").await?
        || source::has_points(cx, &database.name, name).await?
        || (shortens && !source::normal_tables(cx, &database.name).await?.is_empty())))
}

/// Makes the policy `name` the untagged one. That renames the old one, so all are then stored again, in their order.
fn untag(options: &DatabaseOptions, name: &str) -> Vec<DatabaseChange> {
    let mut all = source::stored_policies(options);
    if all.iter().all(|stored| stored.name != name) {
        all.push(RetentionPolicy::new(name));
    }
    let again =
        |it: RetentionPolicy| [DatabaseChange::DropPolicy(it.name.clone()), DatabaseChange::SetPolicy(it)];
    [DatabaseChange::DefaultPolicy(name.to_owned())]
        .into_iter()
        .chain(all.into_iter().flat_map(again))
        .collect()
}

/// Whether a shorter duration of the policy could remove a row.
pub(super) async fn has_points(cx: &Context, database: &DatabaseInfo, name: &str) -> Result<bool> {
    let tag = tag_of(&database.options, name);
    Ok(source::has_points(cx, &database.name, tag).await?
        || (tag.is_empty() && !source::normal_tables(cx, &database.name).await?.is_empty()))
}

/// The `_rp` of a policy. Unlike in a write or a query, `default` is no alias.
fn tag_of<'a>(options: &DatabaseOptions, name: &'a str) -> &'a str {
    if name == options.untagged_policy_name() { "" } else { name }
}

/// The error of a CREATE whose policy is not the default one.
pub(super) fn other_default(database: &DatabaseInfo, name: &str) -> Error {
    let default = database.options.default_policy_name();
    let hint = if stored_policy(&database.options, name) == stored_policy(&database.options, "") {
        format!(
            "writes to {name} go into {default}, and replace its points of the same series and time; to keep them \
             apart, first run CREATE RETENTION POLICY {} ON {} DURATION INF REPLICATION 1",
            Name(name),
            Name(&database.name)
        )
    } else {
        format!(
            "writes to {name} need no CREATE, but requests that name no policy get {default}; to change that, run \
             ALTER RETENTION POLICY {} ON {} DEFAULT once the policy exists",
            Name(name),
            Name(&database.name)
        )
    };
    duration::conflict(duration::CONFLICT, database, default).hint(hint)
}

/// Makes the changes, and warns where the result differs from the statement.
async fn apply(
    cx: &Context,
    database: &DatabaseInfo,
    name: &str,
    policy: &Policy,
    changes: Vec<DatabaseChange>,
) -> Result<()> {
    change(cx, database, changes).await?;
    duration::warn_of_differences(cx, &*owned(cx, &database.name)?, name, policy)
}

async fn change(cx: &Context, database: &DatabaseInfo, changes: Vec<DatabaseChange>) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    match execute(cx, Statement::AlterDatabase { name: database.name.clone(), changes }).await {
        Err(error) if error.code() == Code::OptionsNotChanged => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_NS: u64 = 86_400_000_000_000;

    #[test]
    fn a_policy_becomes_the_untagged_one_and_all_keep_their_order_and_duration() {
        let lasting = |name: &str, days: u64| RetentionPolicy {
            duration_ns: Some(days * DAY_NS),
            ..RetentionPolicy::new(name)
        };
        let all = [lasting("autogen", 2), lasting("a", 3), lasting("b", 4)];
        for (count, name) in (0..=all.len()).flat_map(|count| ["a", "b", "c"].map(|name| (count, name))) {
            let mut options = DatabaseOptions::default();
            all[..count]
                .iter()
                .for_each(|policy| DatabaseChange::SetPolicy(policy.clone()).apply(&mut options));
            let mut expected = source::stored_policies(&options);
            expected.extend(options.policies.get(name).is_none().then(|| RetentionPolicy::new(name)));
            untag(&options, name).iter().for_each(|change| change.apply(&mut options));
            assert_eq!(options.policies.list, expected, "{name} after {count}");
            assert_eq!(options.untagged_policy_name(), name);
        }
    }
}
