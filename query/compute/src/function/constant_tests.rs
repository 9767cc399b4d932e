//! A function must give the same results for a batch with constants as for each row alone, which takes other paths.

use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, RecordBatch, StringArray};
use arrow::compute::cast;
use arrow::datatypes::IntervalMonthDayNano;
use arrow_schema::DataType as Arrow;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, col, lit};
use model::Precision;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::conversion::{Conversion, Target, instant_type, time::relabel};
use super::standard;
use super::vector::tests::{calendar, times};
use crate::expr::physical_expr;
use crate::session::Session;
use crate::tree::Tree as _;

fn assert_rows_agree(expr: &Expr, column: &ArrayRef) {
    let batch = RecordBatch::try_from_iter_with_nullable([("x", Arc::clone(column), true)]).unwrap();
    let schema = DFSchema::try_from(batch.schema()).unwrap();
    let evaluate = |expr: &Expr, batch: &RecordBatch| {
        physical_expr(expr, &schema).unwrap().evaluate(batch).unwrap().into_array(batch.num_rows()).unwrap()
    };
    let all = evaluate(expr, &batch);
    for row in (0..column.len()).step_by(7) {
        let value = lit(ScalarValue::try_from_array(column, row).unwrap());
        let constant = expr.clone().rewrite_up(&mut |part| {
            Ok(if part == col("x") { Transformed::yes(value.clone()) } else { Transformed::no(part) })
        });
        assert_eq!(
            &all.slice(row, 1),
            &evaluate(&constant.unwrap().data, &batch.slice(row, 1)),
            "{expr} of {value}"
        );
    }
}

#[test]
fn standard_time_functions() {
    let mut rng = StdRng::seed_from_u64(8);
    let interval = |months, days, minutes: i64| {
        lit(ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(
            months,
            days,
            minutes * 60_000_000_000,
        ))))
    };
    for _ in 0..24 {
        let calendar = calendar(&mut rng);
        let session = Session { zone: calendar.zone, ..Session::default() };
        let call = |name, args| standard::scalar(name, &session).unwrap().call(args);
        let convert = |target, args| Conversion { target, zone: calendar.zone }.call(args);
        let ticks: ArrayRef = Arc::new(times(&mut rng, calendar.precision));
        let column = relabel(&ticks, &instant_type(calendar.precision, calendar.zone)).unwrap();
        let mut exprs = vec![convert(Target::Date, vec![col("x")])];
        for unit in ["millisecond", "second", "minute", "hour", "day", "week", "month"] {
            exprs.extend(["date_trunc", "date_part"].map(|name| call(name, vec![lit(unit), col("x")])));
        }
        exprs.extend(["epoch", "dow", "timezone"].map(|field| call("date_part", vec![lit(field), col("x")])));
        let fields = vec![arrow_schema::Field::new("x", column.data_type().clone(), true)];
        let schema = DFSchema::try_from(arrow_schema::Schema::new(fields)).unwrap();
        for step in [interval(0, 0, 7), interval(0, 1, 0), interval(1, 0, 0)] {
            let bucket = call("time_bucket", vec![step.clone(), col("x")]);
            exprs.extend([standard::with_local_days(bucket.clone(), &schema), bucket]);
            exprs.push(convert(Target::Earlier, vec![col("x"), step]));
        }
        for pattern in ["YYYY-MM-DD OF", "FMDay HH24", "MI", "SSSS", "FF3", "AM"] {
            exprs.push(call("to_char", vec![col("x"), lit(pattern)]));
        }
        let precision = *[Precision::Ms, Precision::Us, Precision::Ns].choose(&mut rng).unwrap();
        exprs.extend([Target::Instant, Target::WallClock].map(|to| convert(to(precision), vec![col("x")])));
        exprs.iter().for_each(|expr| assert_rows_agree(expr, &column));
    }
}

#[test]
fn standard_text_and_numbers() {
    let call = |name, args| standard::scalar(name, &Session::default()).unwrap().call(args);
    let texts = [Some("windmill"), None, Some("日本語"), Some(""), Some("aé")].into_iter().cycle().take(40);
    let texts: ArrayRef = Arc::new(texts.collect::<StringArray>());
    assert_rows_agree(&call("substr", vec![col("x"), lit(2_i64)]), &texts);
    assert_rows_agree(&call("substr", vec![col("x"), lit(2_i64), lit(1_i64)]), &texts);
    // The slots of NULLs hold 0, which is outside the domain of these functions.
    let numbers: Float64Array = (0..40).map(|n| (n % 3 != 0).then_some(f64::from(n))).collect();
    let numbers: ArrayRef = Arc::new(numbers);
    assert_rows_agree(&call("ln", vec![col("x")]), &numbers);
    assert_rows_agree(&call("mod", vec![lit(100.0), col("x")]), &numbers);
    assert_rows_agree(&call("div", vec![lit(100_i64), col("x")]), &cast(&numbers, &Arrow::Int64).unwrap());
}
