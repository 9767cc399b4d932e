//! Results that depend on rows outside their window.

use sql::ast::{Expr, any};

use super::{StreamPlan, WindowKind};

impl StreamPlan {
    /// Whether the result of a window depends on a row before the window.
    #[must_use]
    pub fn reads_previous_row(&self) -> bool {
        self.calls(["increase", "rate"])
            || (self.window == WindowKind::Interval && self.calls(["twa", "elapsed"]))
    }

    fn calls(&self, functions: [&str; 2]) -> bool {
        let is_call =
            |part: &Expr| matches!(part, Expr::Function { name, .. } if functions.contains(&name.as_str()));
        let values = self.outputs.list.iter().map(|output| &output.expr);
        values.chain(&self.select.having).any(|expr| any(expr, is_call))
    }
}
