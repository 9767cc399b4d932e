//! Page statistics skip only rows that fail a filter.

use datafusion::physical_expr::expressions::lit;

use super::*;

#[test]
fn pruned_scans_return_the_rows_that_pass() {
    in_every_layout(&mut ChaCha8Rng::seed_from_u64(1), |fixture, rng| {
        // The first file alone has this many rows, and later writes add more than the deletes remove.
        let stored = scan(fixture, &plan(fixture, &["i"])).num_rows();
        assert!(stored >= 3 * 9_999 + 96 * 200, "{stored} rows");
        let mut selective = 0;
        for _ in 0..rounds(10) {
            let mut plan = random_plan(fixture, rng);
            let all = scan(fixture, &plan);
            for _ in 0..if all.num_rows() > 0 { 6 } else { 0 } {
                plan.filters = vec![row_filter(&plan, random_condition(&all, 2, rng))];
                let (found, expected) = (scan(fixture, &plan), passing(&all, &plan.filters[0]));
                let (mut found, mut expected) = (row_ids(&found), row_ids(&expected));
                found.sort();
                expected.sort();
                let RowFilter { predicate, columns, .. } = &plan.filters[0];
                assert!(
                    found == expected,
                    "{} rows, not {}: {predicate} on {columns:?}",
                    found.len(),
                    expected.len()
                );
                selective += usize::from(!found.is_empty() && found.len() < all.num_rows());
            }
        }
        assert!(selective >= 12, "only {selective} filters kept some rows and rejected others");
    });
}

#[test]
fn pages_of_every_type_are_skipped() {
    let fixture = rising();
    let file = fixture.store.files[0].open().unwrap();
    let is_scaled = |name| file.scaled(file.leaf(fixture.catalogue.id(name)).unwrap()).is_some();
    assert!(is_scaled("scaled") && !is_scaled("plain"));
    for name in ["f", "i", "s", "tiny", "u32", "u64", "scaled", "plain", "long_text", "d18", "d38"] {
        let mut plan = plan(&fixture, &[name]);
        let last = ScalarValue::try_from_array(scan(&fixture, &plan).column(FIRST_NAMED), 119_000).unwrap();
        let equal = binary(column(0), Operator::Eq, Arc::new(Literal::new(last)));
        plan.filters = vec![row_filter(&plan, equal)];
        let share = share_decoded(&fixture, &plan, FIRST_NAMED);
        assert!(share > 0.0 && share < 0.6, "{name}: {share}");
    }
}

#[test]
fn pages_are_skipped_for_every_kind_of_condition() {
    let fixture = rising();
    let mut plan = plan(&fixture, &["i"]);
    let compare = |op, value: i32| binary(column(0), op, lit(value));
    let as_double = Arc::new(expressions::CastExpr::new(column(0), Arrow::Float64, None));
    let schema = output_schema(&plan.schema, &plan.columns[FIRST_NAMED..]);
    for condition in [
        binary(compare(Operator::Gt, 65), Operator::IsNotDistinctFrom, lit(true)),
        binary(compare(Operator::GtEq, 0), Operator::And, compare(Operator::LtEq, 2)),
        binary(compare(Operator::Lt, -74), Operator::Or, compare(Operator::Eq, 70)),
        binary(lit(-72.5), Operator::Gt, as_double),
        expressions::not(compare(Operator::Lt, 70)).unwrap(),
        expressions::is_null(column(0)).unwrap(),
        expressions::in_list(column(0), vec![lit(70), lit(-75), lit(4)], &false, &schema).unwrap(),
    ] {
        plan.filters = vec![row_filter(&plan, Arc::clone(&condition))];
        let share = share_decoded(&fixture, &plan, FIRST_NAMED);
        assert!(share > 0.0 && share < 0.15, "{condition}: {share}");
    }
}

#[test]
fn pages_of_integers_are_skipped_after_a_change_to_a_wider_number() {
    let mut fixture = rising();
    for (name, to, least) in
        [("i", DataType::Double, lit(65.5)), ("u32", DataType::BigInt, lit(165 * 21_000_000_i64))]
    {
        let id = fixture.catalogue.id(name);
        fixture.catalogue.modify_column(id, to);
        let mut plan = plan(&fixture, &[name]);
        let condition = comparison(column(0), Operator::Gt, least, &to.arrow(Precision::Ms));
        plan.filters = vec![row_filter(&plan, condition)];
        let share = share_decoded(&fixture, &plan, FIRST_NAMED);
        assert!(share > 0.0 && share < 0.15, "{name}: {share}");
    }
}
