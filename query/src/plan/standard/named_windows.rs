//! Replaces the names of windows with their definitions.
//!
//! DataFusion ignores the name in `OVER (w ..)`, does not know names in ORDER BY, and gives a subquery the windows of the
//! query around it.

use model::{Code, Error, Result};
use sql::ast::span_place;
use sqlparser::ast::{Ident, NamedWindowDefinition, NamedWindowExpr, WindowSpec, WindowType};

use super::names::folded;

const WINDOWS_MAX: usize = 256;

/// The WINDOW clause of one SELECT.
#[derive(Default)]
pub(super) struct NamedWindows(Vec<(String, NamedWindowExpr)>);

impl NamedWindows {
    pub(super) fn new(definitions: Vec<NamedWindowDefinition>) -> Result<Self> {
        if definitions.len() > WINDOWS_MAX {
            let error = Error::not_supported(format_args!("more than {WINDOWS_MAX} named windows"));
            return Err(error.hint("divide the query"));
        }
        let mut windows: Vec<(String, NamedWindowExpr)> = Vec::new();
        for NamedWindowDefinition(ident, window) in definitions {
            let name = folded(&ident);
            if windows.iter().any(|(known, _)| *known == name) {
                return Err(misused(&ident, "is defined twice", "give each window its own name"));
            }
            windows.push((name, window));
        }
        Ok(Self(windows))
    }

    /// The whole definition of `over`.
    pub(super) fn resolve(&self, over: WindowType) -> Result<WindowSpec> {
        let (mut window, mut is_name) = match over {
            WindowType::WindowSpec(window) => (window, false),
            WindowType::NamedWindow(name) => (based_on(name), true),
        };
        let mut earlier = self.0.as_slice();
        while let Some(ident) = window.window_name.take() {
            let name = folded(&ident);
            let index = earlier.iter().position(|(known, _)| *known == name).unwrap_or(earlier.len());
            let Some((before, [(_, definition), ..])) = earlier.split_at_checked(index) else {
                return Err(misused(&ident, "does not exist", "define it earlier in the WINDOW clause"));
            };
            let base = match definition {
                NamedWindowExpr::WindowSpec(base) => base.clone(),
                NamedWindowExpr::NamedWindow(name) => based_on(name.clone()),
            };
            window = if is_name { base } else { extended(base, window, &ident)? };
            is_name &= matches!(definition, NamedWindowExpr::NamedWindow(_));
            earlier = before;
        }
        Ok(window)
    }
}

fn based_on(name: Ident) -> WindowSpec {
    WindowSpec { window_name: Some(name), partition_by: Vec::new(), order_by: Vec::new(), window_frame: None }
}

fn extended(mut base: WindowSpec, more: WindowSpec, name: &Ident) -> Result<WindowSpec> {
    if base.window_frame.is_some() {
        return Err(misused(
            name,
            "has a frame, so it cannot be extended",
            "omit the parentheses after OVER",
        ));
    }
    if !more.partition_by.is_empty() || !(base.order_by.is_empty() || more.order_by.is_empty()) {
        let hint = "add only a frame, or an ORDER BY that the named window lacks";
        return Err(misused(name, "cannot be given other keys", hint));
    }
    base.order_by.extend(more.order_by);
    Ok(WindowSpec { window_frame: more.window_frame, ..base })
}

fn misused(name: &Ident, reason: &str, hint: &str) -> Error {
    Error::with(Code::Syntax, format_args!("window {name} {reason}")).or_at(span_place(name.span)).hint(hint)
}
