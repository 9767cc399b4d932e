//! Calls of aggregates, selectors and transformations.

use crate::scalar::{Key, Kind, Type};

/// The points of `key`, aggregated in each window and filled, and then transformed. It has an aggregate, a transformation or both.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Call {
    /// Its type suits the functions. A tag has points only if it comes from a subquery.
    pub key: Key,
    pub aggregate: Option<Aggregate>,
    /// Innermost first.
    pub transforms: Vec<Transform>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Aggregate {
    Count,
    CountDistinct,
    Distinct,
    Sum,
    Mean,
    Median,
    Mode,
    Stddev,
    Spread,
    /// The unit is positive.
    Integral {
        unit_ns: i64,
    },
    Min,
    Max,
    First,
    Last,
    /// Any number: outside 0 to 100 it selects nothing.
    Percentile(f64),
    /// With `by`, only the greatest point for each combination of those tags competes. They are also among the plan's keys.
    /// A name in `by` that is no tag has the value `''`. The count is positive and may be huge.
    Top {
        count: usize,
        by: Vec<String>,
    },
    Bottom {
        count: usize,
        by: Vec<String>,
    },
}

/// Units are positive, and defaults have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transform {
    Derivative {
        unit_ns: i64,
        non_negative: bool,
    },
    Difference {
        non_negative: bool,
    },
    /// At least 2, and may be huge.
    MovingAverage(usize),
    CumulativeSum,
    Elapsed {
        unit_ns: i64,
    },
}

impl Call {
    /// The type of the aggregate's values, or else of the key's. A number from `fill` is cast to it.
    pub fn aggregate_type(&self) -> Option<Type> {
        match self.aggregate {
            Some(Aggregate::Count | Aggregate::CountDistinct) => Some(Type::Integer),
            Some(Aggregate::Mean | Aggregate::Median | Aggregate::Stddev | Aggregate::Integral { .. }) => {
                Some(Type::Float)
            }
            _ => self.key.kind.data_type(),
        }
    }

    /// The type of the results. `None` if it would be that of an unknown key: such a call is not run, and is always `Null`.
    pub fn data_type(&self) -> Option<Type> {
        self.transforms.iter().fold(self.aggregate_type(), |input, transform| match transform {
            Transform::Derivative { .. } | Transform::MovingAverage(_) => Some(Type::Float),
            Transform::Elapsed { .. } => Some(Type::Integer),
            Transform::Difference { .. } | Transform::CumulativeSum => input,
        })
    }

    /// How many windows before the time range are read, or after it in descending order. A transformation of points reads none,
    /// also where it inherits an outer interval.
    pub fn extra_windows(&self) -> usize {
        if self.aggregate.is_none() {
            return 0;
        }
        self.transforms.iter().filter(|transform| **transform != Transform::CumulativeSum).count()
    }

    /// Whether the results are points of the input.
    pub fn is_selector(&self) -> bool {
        use Aggregate::{Bottom, First, Last, Max, Min, Percentile, Top};
        self.transforms.is_empty()
            && matches!(
                self.aggregate,
                Some(Min | Max | First | Last | Percentile(_) | Top { .. } | Bottom { .. })
            )
    }

    pub(super) fn kind(&self) -> Kind {
        self.data_type().map_or(Kind::Unknown, Kind::Field)
    }
}
