//! Compares the evaluator with DataFusion on random expressions.

use arrow::array::{Float64Array, StringArray};
use arrow::compute::cast;
use arrow_schema::DataType as Arrow;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::functions::expr_fn::{ceil, floor, greatest, least, round};
use datafusion::logical_expr::{self as df, Case, Expr as Logical, Operator as Op, col, lit};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::expr::{binary, physical_expr};

const TYPES: [Arrow; 8] = [
    Arrow::Float64,
    Arrow::Float32,
    Arrow::Int8,
    Arrow::Int16,
    Arrow::Int32,
    Arrow::Int64,
    Arrow::Utf8,
    Arrow::Boolean,
];

fn array(rng: &mut StdRng, data_type: &Arrow, rows: usize) -> ArrayRef {
    let nulls = *[0, 0, 1, 7].choose(rng).unwrap();
    if *data_type == Arrow::Utf8 {
        let texts = &["", "ab", "aB", "xaby", "b", "é", "Éb"][..rng.random_range(5..=7)];
        let texts = (0..rows).map(|_| (!rng.random_ratio(nulls, 8)).then(|| *texts.choose(rng).unwrap()));
        return Arc::new(texts.collect::<StringArray>());
    }
    let numbers =
        [0.0, -0.0, 1.0, -2.5, 0.125, 7.0, 100.0, f64::INFINITY, f64::NAN, -f64::NAN, f64::NEG_INFINITY];
    let numbers = &numbers[..rng.random_range(6..=11)];
    let numbers = (0..rows).map(|_| (!rng.random_ratio(nulls, 8)).then(|| *numbers.choose(rng).unwrap()));
    cast(&numbers.collect::<Float64Array>(), data_type).unwrap()
}

fn batch(rng: &mut StdRng, rows: usize) -> RecordBatch {
    let columns =
        TYPES.iter().enumerate().flat_map(|(index, ty)| [0, 1].map(|n| (format!("c{index}_{n}"), ty)));
    let columns = columns.map(|(name, ty)| (name, array(rng, ty, rows + 3).slice(3, rows), true));
    RecordBatch::try_from_iter_with_nullable(columns).unwrap()
}

fn random(rng: &mut StdRng, ty: usize, depth: u32) -> Logical {
    if depth == 0 || rng.random_ratio(1, 6) {
        return match rng.random_range(0..3) {
            2 => lit(ScalarValue::try_from_array(&array(rng, &TYPES[ty], 1), 0).unwrap()),
            n => col(format!("c{ty}_{n}")),
        };
    }
    let (kind, other) = (rng.random_range(0..10), rng.random_range(0..TYPES.len()));
    let comparison = *[Op::Eq, Op::NotEq, Op::Lt, Op::LtEq, Op::Gt, Op::GtEq].choose(rng).unwrap();
    let pattern = lit(*["%b", "a%", "%aB%", "_b", "%", "é%", "a\\b"].choose(rng).unwrap());
    let flag: bool = rng.random();
    let mut of = |ty| random(rng, ty, depth - 1);
    match (&TYPES[ty], kind) {
        (_, 0) => {
            let branches = (0..=other % 3).map(|_| (Box::new(of(7)), Box::new(of(ty)))).collect();
            Logical::Case(Case::new(None, branches, flag.then(|| Box::new(of(ty)))))
        }
        (Arrow::Boolean, 1..=3) => binary(of(other), comparison, of(other)),
        (Arrow::Boolean, 4 | 5) => binary(of(7), if flag { Op::And } else { Op::Or }, of(7)),
        (Arrow::Boolean, 6) if flag => of(7).is_true(),
        (Arrow::Boolean, 6) => !of(7),
        (Arrow::Boolean, 7) if flag => of(other).is_null(),
        (Arrow::Boolean, 7) => of(5).in_list(vec![lit(1_i64), lit(7_i64)], false),
        (Arrow::Boolean, 8) if flag => of(6).not_like(pattern),
        (Arrow::Boolean, 8) => of(6).ilike(pattern),
        (Arrow::Boolean, _) => {
            binary(of(6), if flag { Op::RegexIMatch } else { Op::RegexNotMatch }, lit("^a?b"))
        }
        (Arrow::Float64, 1) => df::cast(of(other % 6), Arrow::Float64),
        (Arrow::Float64, 2) => [floor, ceil][usize::from(flag)](of(0)),
        (Arrow::Float64, 3) => round([of(0)].into_iter().chain(flag.then(|| lit(2_i32))).collect()),
        (Arrow::Int64, 1) => df::cast(of(2 + other % 3), Arrow::Int64),
        (Arrow::Utf8, _) | (_, 4 | 5) => [greatest, least][usize::from(flag)](vec![of(ty), of(ty), of(ty)]),
        _ => binary(of(ty), if flag { Op::Plus } else { Op::Multiply }, of(ty)),
    }
}

fn physical(expr: &Logical, batch: &RecordBatch) -> Expr {
    physical_expr(expr, &DFSchema::try_from(batch.schema()).unwrap()).unwrap()
}

#[test]
fn results_are_those_of_datafusion() {
    let mut rng = StdRng::seed_from_u64(23);
    for round in 0..600 {
        let batch = batch(&mut rng, [1, 70, 200, 200][round % 4]);
        let exprs = [0, 7, 7, round % TYPES.len()].map(|ty| physical(&random(&mut rng, ty, 3), &batch));
        let evaluator = Evaluator::new(exprs.clone());
        let mut run = Run::new(&evaluator.steps, &batch);
        for (expr, step) in &evaluator.outputs {
            let expected = expr.evaluate(&batch).unwrap().into_array(batch.num_rows()).unwrap();
            // Not `output`, which would hide a failure. The text of a NaN does not depend on its sign.
            let actual = run.step(*step).unwrap();
            assert_eq!(actual.data_type(), expected.data_type(), "{expr}");
            assert_eq!(
                &cast(&actual, &Arrow::Utf8).unwrap(),
                &cast(&expected, &Arrow::Utf8).unwrap(),
                "{expr}"
            );
        }
        assert!(evaluator.evaluate(&batch.slice(0, 0)).unwrap().iter().all(|array| array.is_empty()));
    }
}

#[test]
fn a_condition_still_guards_a_branch_that_fails() {
    let values: ArrayRef = Arc::new(arrow::array::Int64Array::from(vec![0, 5]));
    let batch = RecordBatch::try_from_iter([("a", values)]).unwrap();
    let quotient = lit(10_i64) / col("a");
    let guarded = df::when(col("a").gt(lit(0_i64)), quotient.clone()).end().unwrap();
    let result = Evaluator::new([physical(&guarded, &batch)]).evaluate_one(&batch).unwrap();
    assert_eq!(ScalarValue::try_from_array(&result, 1).unwrap(), ScalarValue::Int64(Some(2)));
    assert!(Evaluator::new([physical(&quotient, &batch)]).evaluate_one(&batch).is_err());
}

#[test]
fn shortcuts_are_taken_and_equal_parts_are_shared() {
    let (numbers, texts) = (Float64Array::from(vec![0.5, 2.0]), StringArray::from(vec!["a", "b"]));
    let batch =
        RecordBatch::try_from_iter([("d", Arc::new(numbers) as ArrayRef), ("s", Arc::new(texts))]).unwrap();
    let large = floor(col("d")).gt(lit(1.0));
    let choice = df::when(large.clone(), col("d")).otherwise(lit(0.0)).unwrap();
    let evaluator =
        Evaluator::new([large, choice, col("s").like(lit("%a"))].map(|expr| physical(&expr, &batch)));
    // Two columns, FLOOR, the comparison, CASE and LIKE.
    assert_eq!(evaluator.steps.len(), 6);
    let mut run = Run::new(&evaluator.steps, &batch);
    for (index, step) in evaluator.steps.iter().enumerate() {
        run.step(index).unwrap();
        // Only DataFusion's evaluation needs the schema.
        assert!(!matches!(&step.action, Action::Apply(apply) if apply.schema.get().is_some()), "{step:?}");
    }
}
