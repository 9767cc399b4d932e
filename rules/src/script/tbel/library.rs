//! The JavaScript functions that a translated script calls.

use model::Result;
use rquickjs::{Ctx, Exception, Function};

use super::Position;
use crate::nodes::is_inside;

const OPERATORS: &str = include_str!("operators.js");
const METHODS: &str = include_str!("methods.js");
const HELPERS: &str = include_str!("helpers.js");

/// The parts of the library that one script needs. Each costs memory in every sandbox of the script.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Library {
    has_methods: bool,
    has_helpers: bool,
    /// Whether it has a function that is written in Rust.
    pub(crate) has_geofencing: bool,
}

impl Library {
    pub(super) fn require_method(&mut self, name: &str, arguments: usize, at: Position) -> Result<()> {
        self.has_methods = true;
        // The first parameter is the target.
        check(METHODS, "method", name, arguments + 1, at)
    }

    pub(super) fn require_helper(&mut self, name: &str, arguments: usize, at: Position) -> Result<()> {
        self.has_helpers = true;
        self.has_geofencing |= name.starts_with("isInside");
        check(HELPERS, "function", name, arguments, at)
    }

    pub(crate) fn install(self, ctx: &Ctx<'_>) -> rquickjs::Result<()> {
        for (source, is_needed) in
            [(OPERATORS, true), (METHODS, self.has_methods), (HELPERS, self.has_helpers)]
        {
            if is_needed {
                ctx.eval::<(), _>(source)?;
            }
        }
        if self.has_geofencing {
            let function = |ctx: Ctx<'_>, is_circle: bool, latitude: f64, longitude: f64, json: String| {
                let verdict = is_inside(latitude, longitude, &json, is_circle);
                verdict.map_err(|error| Exception::throw_message(&ctx, error.message()))
            };
            ctx.globals().set("$isInside", Function::new(ctx.clone(), function)?)?;
        }
        Ok(())
    }
}

/// Checks that `source` defines `name` with parameters for this many arguments.
fn check(source: &str, kind: &str, name: &str, arguments: usize, at: Position) -> Result<()> {
    let mut overloads = definitions(source).filter(|(defined, _)| *defined == name).peekable();
    if overloads.peek().is_none() {
        return Err(at.unsupported(format_args!("the {kind} `{name}`")));
    }
    if !overloads.any(|(_, parameters)| accepts(parameters, arguments)) {
        return Err(at.unsupported(format_args!("the {kind} `{name}` with this number of arguments")));
    }
    Ok(())
}

/// The name and the parameters of each line of the form `  name: (parameters) =>`.
pub(super) fn definitions(source: &str) -> impl Iterator<Item = (&str, &str)> {
    source.lines().filter_map(|line| {
        let (name, rest) =
            line.strip_prefix("  ")?.split_once(": (").filter(|(name, _)| !name.contains(' '))?;
        Some((name.trim_matches('\''), rest.split_once(") =>")?.0))
    })
}

fn accepts(parameters: &str, arguments: usize) -> bool {
    let each = || parameters.split_terminator(',');
    let required = each().filter(|parameter| !parameter.contains('=') && !parameter.contains("...")).count();
    arguments >= required && (arguments <= each().count() || parameters.contains("..."))
}
