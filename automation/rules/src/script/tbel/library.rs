//! The JavaScript functions that a translated script calls.

use model::Result;
use rquickjs::{Ctx, Exception, Function};
use serde::{Deserialize, Serialize};

use super::{Dialect, Position};
use crate::perimeter::is_inside;
use crate::script::calendar;

const NUMBERS: &str = include_str!("numbers.js");
const OPERATORS: &str = include_str!("operators.js");
const METHODS: &str = include_str!("methods.js");
const HELPERS: &str = include_str!("helpers.js");
const JAVA: &str = include_str!("java.js");
const PATTERNS: &str = include_str!("patterns.js");
const DATES: &str = include_str!("dates.js");

/// The parts of the library that one script needs. Each costs memory in every sandbox of the script.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Library {
    has_methods: bool,
    has_helpers: bool,
    has_java: bool,
    has_geofencing: bool,
    /// Whether it reads or writes local time in a zone.
    has_calendar: bool,
    pub(super) has_patterns: bool,
    /// Whether the script can tell equal numbers of different types apart, as a division does.
    pub(crate) tells_types: bool,
    pub(super) is_legacy: bool,
}

impl Library {
    pub(super) fn require_method(&mut self, name: &str, arguments: usize, at: Position) -> Result<()> {
        let needs_calendar = definitions(DATES).any(|(defined, _)| defined == name);
        self.has_methods = true;
        self.has_calendar |= needs_calendar;
        // The first parameter is the target.
        check(if needs_calendar { DATES } else { METHODS }, "method", name, arguments + 1, at)
    }

    /// A method without parameters can be called like a member: `text.trim`.
    pub(super) fn allow_getter(&mut self, name: &str) {
        self.has_methods |= definitions(METHODS).any(|definition| definition == (name, "self"));
    }

    pub(super) const fn require_instanceof(&mut self) {
        self.has_helpers = true;
        self.has_java = true;
        self.tells_types = true;
    }

    pub(super) fn require_helper(
        &mut self,
        name: &str,
        arguments: usize,
        dialect: Dialect,
        at: Position,
    ) -> Result<()> {
        self.has_helpers = true;
        if definitions(JAVA).any(|(defined, _)| defined == name) {
            at.require_current(dialect, format_args!("the function `{name}`"))?;
            self.has_java = true;
            self.tells_types |= name == "String.format";
            return check(JAVA, "function", name, arguments, at);
        }
        self.has_geofencing |= name.starts_with("isInside");
        // For members such as `date.time`.
        self.has_methods |= name == "Date";
        self.has_calendar |= name == "Date" && arguments > 1;
        check(HELPERS, "function", name, arguments, at)
    }

    pub(crate) const fn has_rust_functions(self) -> bool {
        self.has_geofencing || self.has_calendar
    }

    /// Returns the function that gives the text of a JSON number its type.
    pub(crate) fn install<'js>(self, ctx: &Ctx<'js>) -> rquickjs::Result<Function<'js>> {
        if self.has_geofencing {
            ctx.globals().set("$isInside", Function::new(ctx.clone(), is_within)?)?;
        }
        if self.has_calendar {
            ctx.globals().set("$calendar", calendar::load(ctx)?)?;
        }
        ctx.globals().set("$isLegacy", self.is_legacy)?;
        // Bytes are faster as ints.
        ctx.globals().set("$hasNarrowIntegers", self.tells_types && !self.is_legacy)?;
        for (source, is_needed) in [
            (NUMBERS, true),
            (OPERATORS, true),
            (METHODS, self.has_methods),
            (HELPERS, self.has_helpers),
            (JAVA, self.has_java),
            (PATTERNS, self.has_patterns),
            (DATES, self.has_calendar),
        ] {
            if is_needed {
                ctx.eval::<(), _>(source)?;
            }
        }
        ctx.globals().get("$fromMessage")
    }
}

fn is_within(
    is_circle: bool,
    latitude: f64,
    longitude: f64,
    json: rquickjs::String<'_>,
) -> rquickjs::Result<bool> {
    let verdict = is_inside(latitude, longitude, &json.to_string()?, is_circle);
    verdict.map_err(|error| Exception::throw_message(json.ctx(), error.message()))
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
