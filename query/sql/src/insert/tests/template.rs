use arrow_array::{
    BinaryArray, Float64Array, Int64Array, NullArray, StringArray, TimestampMicrosecondArray,
    TimestampSecondArray, UInt64Array,
};

use super::*;
use crate::binding::Binding;

fn ints<const N: usize>(values: [i64; N]) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values(values))
}

fn texts<const N: usize>(values: [&str; N]) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(values))
}

fn bind(sql: &str, arrays: Vec<ArrayRef>) -> Result<InsertPlan> {
    let mut fake = Fake::new(Precision::Ms, 1);
    let template = InsertTemplate::parse(sql, &context())?.with_current_columns(&mut fake)?;
    template.describe(None, &mut fake)?;
    let plan = template.plan(&[Binding::new(arrays)?], 0, &context(), &mut fake)?;
    check_invariants(&plan, &fake.keys());
    Ok(plan)
}

fn forms() -> Vec<(&'static str, Vec<ArrayRef>, &'static str)> {
    vec![
        ("t VALUES (?, 7, ?)", vec![ints([2, 1]), ints([5, 6])], "t VALUES (2,7,5) (1,7,6)"),
        ("t VALUES (?, 7, ?), ;", vec![ints([2]), ints([5])], "t VALUES (2,7,5)"),
        ("g.t (i, ts) VALUES (?, now + 1s);", vec![texts(["5"])], "t (i, ts) VALUES (5, now + 1s)"),
        (
            "t (ts,i) VALUES (?,1), (?,2)",
            vec![ints([1, 2]), ints([2, 3])],
            "t (ts,i) VALUES (1,1) (2,1) (3,2)",
        ),
        (
            "? (ts) VALUES (?)",
            vec![texts(["T", "`g`.`c`"]), ints([1, 2])],
            "t (ts) VALUES (1) c (ts) VALUES (2)",
        ),
        (
            "g.? USING m TAGS ('n', ?) (ts) VALUES (?)",
            vec![texts(["X", "`Y`", "x"]), ints([1, 2, 3]), ints([9, 8, 7])],
            "x USING m TAGS ('n',1) (ts) VALUES (9) (7) `Y` USING m TAGS ('n',2) (ts) VALUES (8)",
        ),
        (
            "x (ts) USING m (no) TAGS (?) VALUES (?)",
            vec![ints([1]), ints([2])],
            "x USING m (no) TAGS (1) (ts) VALUES (2)",
        ),
        (
            "m (no, v, tbname, ts) VALUES (?, ?, ?, 1)",
            vec![ints([1, 2]), texts(["null", "');--"]), texts(["A", "a"])],
            "m (no, v, tbname, ts) VALUES (1, 'null', 'A', 1) (2, \"');--\", 'a', 1)",
        ),
        (
            "m (tbname, ts) VALUES (?, 1)",
            vec![texts(["a.b", "g.x", "`g`.`y.z`", "`g.w`"])],
            "m (tbname, ts) VALUES ('a.b', 1) ('x', 1) ('y.z', 1) ('g.w', 1)",
        ),
        (
            "? USING m (no) TAGS (1) (ts) VALUES (1)",
            vec![texts(["`a``.b`", "g.C.d"])],
            "`a``.b` USING m (no) TAGS (1) (ts) VALUES (1) `c.d` USING m (no) TAGS (1) (ts) VALUES (1)",
        ),
    ]
}

#[test]
fn bound_rows_equal_their_literal_form() {
    for (template, arrays, literal) in forms() {
        let bound = bind(&format!("INSERT INTO {template}"), arrays).unwrap();
        let expected = plan(&mut Fake::new(Precision::Ms, 1), &format!("INSERT INTO {literal}"));
        assert_eq!((dump(&bound), tags(&bound)), (dump(&expected), tags(&expected)), "{template}");
    }
}

#[test]
fn lossy_conversions_are_refused_with_their_row() {
    let cases: [(&str, ArrayRef); 12] = [
        ("ti", ints([127, 128])),
        ("ti", ints([-128, -129])),
        ("ti", texts(["1.0", "1.5"])),
        ("b", ints([1, 2])),
        ("bi", Arc::new(UInt64Array::from(vec![(1 << 63) - 1, 1 << 63]))),
        ("bi", Arc::new(Float64Array::from(vec![1.0, 1.5]))),
        ("bi", Arc::new(Float64Array::from(vec![1.0, f64::NAN]))),
        ("v", texts(["12345678", "123456789"])),
        ("v", Arc::new(BinaryArray::from_iter_values([b"a", b"\xff"]))),
        ("t2", texts(["2024-01-01", "null"])),
        ("t2", Arc::new(TimestampMicrosecondArray::from(vec![1_000, 1_001]))),
        ("t2", Arc::new(TimestampSecondArray::from(vec![1, i64::MAX]))),
    ];
    for (column, values) in cases {
        let error = bind(&format!("INSERT INTO w (ts, {column}) VALUES (?, ?)"), vec![ints([1, 2]), values])
            .unwrap_err();
        assert!(
            error.message().contains(&format!(" {column} ")) && error.message().ends_with("row=2"),
            "{error}"
        );
    }
}

#[test]
fn statements_that_do_not_match_their_table_are_refused() {
    for (sql, value, code) in [
        ("t VALUES (?)", ints([1]), Code::ColumnCount),
        ("t VALUES (?,?,?)", ints([1]), Code::ParameterCount),
        ("t VALUES (?,1,1) (2)", ints([1]), Code::ColumnCount),
        ("t VALUES (?,1,1)", Arc::new(NullArray::new(1)), Code::KeyNull),
        ("t VALUES ('null',?,1)", ints([1]), Code::KeyNull),
        ("t (i) VALUES (?)", ints([1]), Code::InvalidOperation),
        ("c (ts,no) VALUES (1,?)", ints([1]), Code::InvalidColumn),
        ("m (ts) VALUES (?)", ints([1]), Code::InvalidOperation),
        ("? (ts) VALUES (1)", texts(["m"]), Code::InvalidOperation),
        ("? (ts) VALUES (1)", texts(["x"]), Code::TableNotExist),
        ("? (ts) VALUES (1)", texts(["`a.b`.c"]), Code::InvalidIdentifier),
        ("m (tbname, ts) VALUES (?, 1)", texts(["`other`.x"]), Code::OtherDatabase),
        ("? USING t TAGS (1) VALUES (1)", texts(["x"]), Code::StableNotExist),
        ("? USING m TAGS (1) (ts) VALUES (1)", texts(["x"]), Code::TagsNotMatched),
        ("? USING m TAGS (1,1) (ts) VALUES (1)", texts(["t"]), Code::OtherStable),
        ("? USING m TAGS (1,1) (ts) VALUES (1)", texts(["other.x"]), Code::OtherDatabase),
    ] {
        assert_eq!(bind(&format!("INSERT INTO {sql}"), vec![value]).unwrap_err().code(), code, "{sql}");
    }
}

#[test]
fn fuzz_templates() {
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::{Config, RngSeed, TestRunner};

    let cases = std::env::var("FUZZ_CASES").map_or(2_000, |cases| cases.parse().unwrap());
    let config =
        Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() };
    let forms = forms();
    let mutations = (any::<(Index, Index)>(), 0..3_usize, "[?(),.'`ä 1tm+]{0,2}");
    let fuzzed = TestRunner::new(config).run(&mutations, |((form, at), removed, inserted)| {
        let (sql, arrays, _) = form.get(&forms).clone();
        let at = at.index(sql.len() - removed);
        if let Err(error) =
            bind(&format!("INSERT INTO {}{inserted}{}", &sql[..at], &sql[at + removed..]), arrays)
        {
            prop_assert_ne!(error.code(), Code::Internal);
        }
        Ok(())
    });
    fuzzed.unwrap();
}
