//! The Arrow types of SQL's type names.

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field, FieldRef};
use compute::calendar::zone_text;
use compute::function::conversion::{Conversion, Target, instant_type};
use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::logical_expr::planner::TypePlanner;
use model::{Precision, Zone, arrow_unit};
use sql::ast::StandardQuery;
use sql::binding::SqlType;
use sqlparser::ast::{DataType as Sql, ExactNumberInfo, TimezoneInfo};

/// The digits after the point of `numeric` without a precision.
pub(super) const NUMERIC_SCALE: i8 = 10;

/// What the time types of one query depend on.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeTypes {
    /// The session's zone.
    pub(super) zone: Zone,
    /// The precision of the result: the finest of the tables that the query reads.
    pub(super) precision: Precision,
    /// See [`StandardQuery::has_local_days`].
    pub(super) has_local_days: bool,
}

impl TimeTypes {
    pub(super) const fn new(query: &StandardQuery, zone: Zone, precision: Precision) -> Self {
        Self { zone, precision, has_local_days: query.has_local_days }
    }

    /// The precision of TIMESTAMP and TIMESTAMPTZ. Nanoseconds are avoided because their range ends in 2262.
    pub(super) fn computed_precision(self) -> Precision {
        if self.precision == Precision::Ns { Precision::Ns } else { Precision::Us }
    }

    /// TIMESTAMPTZ.
    pub(super) fn instant(self) -> Arrow {
        instant_type(self.computed_precision(), self.zone)
    }

    /// TIMESTAMP.
    pub(super) fn wall_clock(self) -> Arrow {
        Arrow::Timestamp(arrow_unit(self.computed_precision()), None)
    }

    pub(super) fn conversion(self, target: Target) -> Conversion {
        Conversion { target, zone: self.zone }
    }

    /// DataFusion's options for planning.
    pub(super) fn options(self) -> ConfigOptions {
        let mut options = ConfigOptions::default();
        options.execution.time_zone = Some(zone_text(self.zone));
        options.sql_parser.parse_float_as_decimal = true;
        options.sql_parser.collect_spans = true;
        options.sql_parser.map_string_types_to_utf8view = false;
        options.sql_parser.enable_subquery_sort_elimination = false;
        options
    }
}

/// The precision that holds values of `unit`.
pub(super) fn precision_of(unit: arrow_schema::TimeUnit) -> Precision {
    [Precision::Ns, Precision::Us]
        .into_iter()
        .find(|precision| arrow_unit(*precision) == unit)
        .unwrap_or(Precision::Ms)
}

/// The digits after the point of a decimal, and 0 for other types.
pub(super) fn scale_of(data_type: &Arrow) -> i8 {
    if let Arrow::Decimal128(_, scale) = data_type { *scale } else { 0 }
}

/// The type by which PostgreSQL's clients know the values. `None` for NULL.
pub(super) fn sql_type_of(data_type: &Arrow) -> Option<SqlType> {
    Some(match data_type {
        Arrow::Null => return None,
        Arrow::Dictionary(_, values) => return sql_type_of(values),
        Arrow::Boolean => SqlType::Bool,
        Arrow::Int8 | Arrow::UInt8 | Arrow::Int16 => SqlType::Int2,
        Arrow::UInt16 | Arrow::Int32 => SqlType::Int4,
        Arrow::UInt32 | Arrow::Int64 => SqlType::Int8,
        Arrow::Float16 | Arrow::Float32 => SqlType::Float4,
        Arrow::Float64 => SqlType::Float8,
        Arrow::Binary | Arrow::LargeBinary | Arrow::BinaryView | Arrow::FixedSizeBinary(_) => SqlType::Bytes,
        Arrow::Date32 | Arrow::Date64 => SqlType::Date,
        Arrow::Time32(_) | Arrow::Time64(_) => SqlType::Time,
        Arrow::Interval(_) | Arrow::Duration(_) => SqlType::Interval,
        Arrow::Timestamp(_, None) => SqlType::Timestamp,
        Arrow::Timestamp(_, Some(_)) => SqlType::TimestampTz,
        other if other.is_numeric() => SqlType::Numeric,
        _ => SqlType::Text,
    })
}

/// Whether values of the type are text.
pub(super) fn is_text(data_type: &Arrow) -> bool {
    match data_type {
        Arrow::Dictionary(_, values) => values.is_string(),
        other => other.is_string(),
    }
}

/// Whether values of the type are timestamps or dates.
pub(super) fn is_time(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Timestamp(..) | Arrow::Date32 | Arrow::Date64)
}

/// Whether the type is TIMESTAMPTZ.
pub(super) fn is_instant(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Timestamp(_, Some(_)))
}

/// Whether the type is TIMESTAMP without a zone.
pub(super) fn is_wall_clock(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Timestamp(_, None))
}

/// Whether values of the type are intervals, or differences of timestamps.
pub(super) fn is_interval(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Interval(_) | Arrow::Duration(_))
}

impl TypePlanner for TimeTypes {
    fn plan_type_field(&self, sql: &Sql) -> DfResult<Option<FieldRef>> {
        let data_type = match sql {
            Sql::Timestamp(digits, zone) => {
                let precision = match digits {
                    None => self.computed_precision(),
                    Some(..=3) => Precision::Ms,
                    Some(4..=6) => Precision::Us,
                    Some(_) => Precision::Ns,
                };
                match zone {
                    TimezoneInfo::Tz | TimezoneInfo::WithTimeZone => instant_type(precision, self.zone),
                    _ => Arrow::Timestamp(arrow_unit(precision), None),
                }
            }
            Sql::Time(Some(_), TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
                Arrow::Time64(arrow_schema::TimeUnit::Nanosecond)
            }
            Sql::Float(ExactNumberInfo::Precision(..=24)) => Arrow::Float32,
            Sql::Float(_) => Arrow::Float64,
            Sql::Character(_) | Sql::CharacterVarying(_) | Sql::CharVarying(_) | Sql::Nvarchar(_) => {
                Arrow::Utf8
            }
            Sql::Varbinary(_) | Sql::Blob(_) => Arrow::Binary,
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(Field::new("", data_type, true))))
    }
}
