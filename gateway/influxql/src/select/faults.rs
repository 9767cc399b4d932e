//! The faults of InfluxDB 1.6 that drop rows. They are reproduced, so each gets a warning.

use crate::plan::{Aggregate, Plan, TimeRange};
use crate::syntax::ast::Page;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    EarlyWindow,
    NoLowerBound,
    OffsetAlone,
    LimitedExtremes,
}

impl Fault {
    /// The fault that limits the points which `plan` reads from a measurement.
    pub fn of_page(plan: &Plan) -> Option<Self> {
        use Aggregate::{Bottom, Top};
        match plan.calls.first().map(|call| &call.aggregate) {
            _ if plan.rows == Page::default() => None,
            None if plan.rows.limit.is_none() => Some(Self::OffsetAlone),
            Some(Some(Top { by, .. } | Bottom { by, .. })) if by.is_empty() => Some(Self::LimitedExtremes),
            _ => None,
        }
    }

    /// The fault that leaves transformations without points.
    pub fn of_range(plan: &Plan) -> Option<Self> {
        let is_open = plan.interval.is_some() && !plan.descending && plan.time.first == TimeRange::ALL.first;
        (is_open && plan.calls.iter().any(|call| call.extra_windows() > 0)).then_some(Self::NoLowerBound)
    }

    pub fn warning(self) -> String {
        let text = match self {
            Self::EarlyWindow => {
                "a total omits series once a subquery's window starts before the time range: put the time range \
                 into the subquery"
            }
            Self::NoLowerBound => {
                "a transformation of windows is empty without a lower bound on time: add one"
            }
            Self::OffsetAlone => "OFFSET without LIMIT gives one row of each series: add LIMIT",
            Self::LimitedExtremes => {
                "top and bottom see only the first points of a series if there is a LIMIT or OFFSET: omit them"
            }
        };
        format!("as in InfluxDB 1.6, {text}")
    }
}
