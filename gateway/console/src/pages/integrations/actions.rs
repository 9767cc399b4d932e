//! The buttons that act on a saved integration or source.

use engine::Outcome;
use model::integration::Direction;
use model::{Code, Error, Result, VgroupId};
use query::ast::{IntegrationStatement, SourceStatement, Statement};

use super::{Pages, direction_of};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) async fn enable(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let note = run_on(&operator, name, IntegrationStatement::Enable, SourceStatement::Enable).await?;
    Ok(navigate(None, &note.unwrap_or_else(|| format!("Enabled {name}."))))
}

pub(super) async fn disable(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let note = run_on(&operator, name, IntegrationStatement::Disable, SourceStatement::Disable).await?;
    Ok(navigate(None, &note.unwrap_or_else(|| format!("Disabled {name}."))))
}

pub(super) async fn restart(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    run_on(&operator, name, IntegrationStatement::Restart, SourceStatement::Restart).await?;
    Ok(navigate(None, &format!("Restarting {name}.")))
}

pub(super) async fn check(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let warnings = run_on(&operator, name, IntegrationStatement::Check, SourceStatement::Check).await?;
    let warnings = warnings.map(|text| format!(" Warning: {}", text.replace('\n', "; "))).unwrap_or_default();
    Ok(navigate(None, &format!("The connection works.{warnings}")))
}

pub(super) async fn skip(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let vgroup = form.parse("vgroup", "a vgroup's id", |text| text.trim().parse().ok().map(VgroupId))?;
    let version = form.parse("version", "a WAL version", |text| text.trim().parse().ok())?;
    if version.is_some() && vgroup.is_none() {
        let error = Error::with(Code::InvalidParameters, "each vgroup has its own versions");
        return Err(error.hint("enter the vgroup too").into());
    }
    let note = run(&operator, IntegrationStatement::Skip { name: name.to_owned(), vgroup, version }).await?;
    Ok(navigate(None, &note.unwrap_or_else(|| format!("Skipped messages of {name}."))))
}

pub(super) async fn delete(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let list = Pages::of(direction_of(&operator, name)).section.path();
    let of_sink = |name| IntegrationStatement::Drop { if_exists: false, name };
    let note =
        run_on(&operator, name, of_sink, |name| SourceStatement::Drop { if_exists: false, name }).await?;
    let note = note.map(|text| format!(" Note: {}", text.replace('\n', "; "))).unwrap_or_default();
    Ok(navigate(Some(list), &format!("Deleted {name}.{note}")))
}

/// Runs the statement for an integration or the one for a source, whichever `name` is.
async fn run_on(
    operator: &Operator,
    name: &str,
    of_sink: fn(String) -> IntegrationStatement,
    of_source: fn(String) -> SourceStatement,
) -> Result<Option<String>> {
    let statement = match direction_of(operator, name) {
        Direction::Sink => of_sink(name.to_owned()),
        Direction::Source => IntegrationStatement::Source(Box::new(of_source(name.to_owned()))),
    };
    run(operator, statement).await
}

/// Returns the statement's note, if it has one.
async fn run(operator: &Operator, statement: IntegrationStatement) -> Result<Option<String>> {
    match operator.execute(Statement::Integration(statement)).await? {
        Outcome::Noted(note) => Ok(Some(note)),
        _ => Ok(None),
    }
}
