//! The buttons that act on a saved integration.

use engine::Outcome;
use model::{Code, Error, Result, VgroupId};
use query::ast::{IntegrationStatement, Statement};

use crate::ui::Section;
use crate::web::{Form, Operator, Reply, navigate};

pub(super) async fn enable(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let note = run(&operator, IntegrationStatement::Enable(name.to_owned())).await?;
    Ok(navigate(None, &note.unwrap_or_else(|| format!("Enabled {name}."))))
}

pub(super) async fn disable(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let note = run(&operator, IntegrationStatement::Disable(name.to_owned())).await?;
    Ok(navigate(None, &note.unwrap_or_else(|| format!("Disabled {name}."))))
}

pub(super) async fn restart(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    run(&operator, IntegrationStatement::Restart(name.to_owned())).await?;
    Ok(navigate(None, &format!("Restarting {name}.")))
}

pub(super) async fn check(operator: Operator, form: Form) -> Reply {
    let warnings = run(&operator, IntegrationStatement::Check(form.required("name")?.to_owned())).await?;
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
    run(&operator, IntegrationStatement::Drop { if_exists: false, name: name.to_owned() }).await?;
    Ok(navigate(Some(Section::Integrations.path()), &format!("Deleted {name}.")))
}

/// Returns the statement's note, if it has one.
async fn run(operator: &Operator, statement: IntegrationStatement) -> Result<Option<String>> {
    match operator.execute(Statement::Integration(statement)).await? {
        Outcome::Noted(note) => Ok(Some(note)),
        _ => Ok(None),
    }
}
