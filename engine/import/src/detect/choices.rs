//! Finds the columns that the table `[columns]` of a plan names.

use model::{Code, Error, Result};

use super::names;
use crate::message::{excerpt, list};
use crate::options::Options;
use crate::read::{Format, Input};

/// Gives each column what the plan says about it.
pub fn apply(input: &mut Input, args: &Options) -> Result<()> {
    let mut choices = vec![None; input.names.len()];
    let key = |(column, name): (usize, &String)| {
        if name.is_empty() { names::numbered(column) } else { name.clone() }
    };
    let keys: Vec<_> = input.names.iter().enumerate().map(key).collect();
    for choice in &args.plan.columns {
        let error = |what: &str| {
            let detail = format!(
                "plan={} line={} column {} {what}",
                args.plan.file,
                choice.line,
                excerpt(&choice.column)
            );
            Error::with(Code::InvalidParameters, detail)
        };
        let column = names::position(keys.iter(), &choice.column).ok_or_else(|| {
            error(&format!("is not in {}", input.file())).hint(format!(
                "remove the line, or use one of {}; `name` renames a column",
                list(&keys, ", ")
            ))
        })?;
        if choice.name.as_deref() == Some(names::TBNAME) {
            return Err(error("cannot be named tbname").hint(format!(
                "to name the child tables, add name = \"{{{}}}\" above [columns]",
                excerpt(&choice.column)
            )));
        }
        if choices.get_mut(column).and_then(|slot| slot.replace(choice.clone())).is_some() {
            return Err(error("is listed twice").hint("remove one of the lines"));
        }
        input.units.extend(choice.unit.clone().map(|unit| (column, unit)));
    }
    if let Format::Csv(layout) = &mut input.format {
        let last = choices.get(layout.row_width).and_then(Option::as_ref);
        layout.omits_last = layout.row_width + 1 == layout.width && last.is_some_and(|last| last.is_skipped);
    }
    input.choices = choices;
    Ok(())
}
