//! What reaches the scan.

use super::store;
use crate::store::Layout;

/// 2024-01-01T00:00:00Z and the statement's time, in milliseconds.
const NEW_YEAR: i64 = 1_704_067_200_000;
const NOW: i64 = 1_717_200_000_000;

fn plan(sql: &str) -> String {
    store("UTC", Layout::Local).explain(sql).join("\n")
}

#[test]
fn time_conditions_become_the_range_of_the_scan() {
    let store = store("UTC", Layout::Local);
    for (condition, first, last) in [
        ("ts >= '2024-01-01'", NEW_YEAR, i64::MAX),
        ("ts > now() - INTERVAL '1 hour'", NOW - 3_600_000 + 1, i64::MAX),
        ("now() >= ts", i64::MIN, NOW),
        ("ts BETWEEN TIMESTAMP '2024-01-01' AND current_date", NEW_YEAR, NOW),
        ("ts >= '2024-01-01 00:00:00.0001' AND ts <= '2024-01-01 00:00:00.0029'", NEW_YEAR + 1, NEW_YEAR + 2),
        ("ts > '2024-01-01 00:00:00.0009' AND ts < '2024-01-01 00:00:00.0021'", NEW_YEAR + 1, NEW_YEAR + 2),
        ("ts::date = '2024-01-01'", NEW_YEAR, NEW_YEAR + 86_400_000 - 1),
        ("ts >= date_trunc('year', now())", NEW_YEAR, i64::MAX),
    ] {
        let plan = store.explain(&format!("SELECT voltage FROM meters WHERE {condition}")).join("\n");
        assert!(plan.contains(&format!("time=[{first}, {last}]")), "{condition}\n{plan}");
        assert!(!plan.contains("FilterExec"), "{condition}\n{plan}");
    }
}

#[test]
fn conditions_on_epoch_seconds_give_a_wider_range() {
    let store = store("Asia/Kolkata", Layout::Local);
    let start = NEW_YEAR - 19_800_000;
    let sql = format!(
        "SELECT count(*) FROM meters WHERE extract(epoch FROM ts) > {start} / 1000 AND {}.5 >= date_part('epoch', ts)",
        start / 1000 + 14
    );
    let plan = store.explain(&sql).join("\n");
    assert!(plan.contains(&format!("time=[{}, {}]", start - 1000, start + 15_999)), "{plan}");
    assert_eq!(super::lines(&store.query(&sql).unwrap(), store.session.zone), "1");
}

#[test]
fn conditions_on_tags_and_names_select_tables() {
    let plan =
        plan("SELECT ts FROM meters m WHERE tbname IN ('d1', 'd3') AND m.location = 'Hamburg' LIMIT 2");
    assert!(plan.contains(r#"tables=["d1", "d3"]"#) && plan.contains("location@0 = Hamburg"), "{plan}");
    assert!(plan.contains("limit=2") && !plan.contains("FilterExec"), "{plan}");
}

#[test]
fn random_conditions_are_evaluated_for_each_row() {
    let plan = plan("SELECT ts FROM meters WHERE group_id > random() * 2");
    assert!(plan.contains("FilterExec") && !plan.contains("tables where"), "{plan}");
}

#[test]
fn simple_aggregates_use_block_sums() {
    let plan =
        plan("SELECT location, count(*), min(voltage), max(current), avg(voltage) FROM meters GROUP BY 1");
    assert!(plan.contains("SummedBlocks"), "{plan}");
}

#[test]
fn first_and_last_use_block_sums_or_the_latest_rows() {
    assert!(
        plan("SELECT tbname, first(voltage, ts), last(current, ts) FROM meters GROUP BY 1")
            .contains("SummedBlocks")
    );
    assert!(plan("SELECT last(\"Name\", ts) FROM staff").contains("LatestRows"));
}

#[test]
fn the_range_of_gap_filling_reaches_the_scan() {
    let plan = plan(
        "SELECT time_bucket_gapfill('60.000s', ts), location, locf(avg(voltage)) FROM meters
         WHERE ts BETWEEN '2024-01-01T00:00:00Z' AND '2024-01-01T00:00:01.000000001Z' GROUP BY 1, 2",
    );
    assert!(
        plan.contains("GapFill") && plan.contains(&format!("time=[{NEW_YEAR}, {}]", NEW_YEAR + 1000)),
        "{plan}"
    );
}

#[test]
fn one_table_is_not_sorted_by_time() {
    let plan = plan("SELECT * FROM d1 ORDER BY ts LIMIT 1");
    assert!(!plan.contains("SortExec"), "{plan}");
}

#[test]
fn time_conditions_pass_through_views_of_both_modes() {
    for dialect in ["tdengine", "standard"] {
        let mut store = store("UTC", Layout::Local);
        store.run(&format!("SET sql_dialect = '{dialect}'")).unwrap();
        store.run("CREATE VIEW v AS SELECT ts, voltage / 2 AS half FROM meters").unwrap();
        let store = store.standard();
        let sql = "SELECT max(half) FROM v WHERE ts >= '2024-01-01'";
        let plan = store.explain(sql).join("\n");
        assert!(plan.contains(&format!("time=[{NEW_YEAR}, ")), "{plan}");
        let half = if dialect == "standard" { "111" } else { "111.5" };
        assert_eq!(super::lines(&store.query(sql).unwrap(), store.session.zone), half);
    }
}

#[test]
fn conditions_on_columns_and_the_limit_are_left_to_the_scan() {
    let plan = plan("SELECT ts FROM meters WHERE voltage > 3 AND current * 2 < 100 LIMIT 2");
    assert_eq!(plan.matches("rows where").count(), 2, "{plan}");
    assert!(plan.contains("limit=2") && !plan.contains("FilterExec"), "{plan}");
}

#[test]
fn a_condition_that_can_fail_stays_behind_one_that_the_scan_cannot_evaluate() {
    let plan =
        plan("SELECT ts FROM meters WHERE voltage + 1 <> group_id AND 10 / (voltage + 1 - 2) > 1 LIMIT 2");
    assert!(
        plan.contains("FilterExec") && !plan.contains("rows where") && !plan.contains("limit=2"),
        "{plan}"
    );
}

#[test]
fn a_condition_that_becomes_constant_after_pushdown_still_applies() {
    let sql =
        "SELECT ts FROM (SELECT ts, voltage, 1 AS c FROM meters) t WHERE (voltage > 0 AND c = 2) OR c = 3";
    assert!(
        store("UTC", Layout::Local).query(sql).unwrap().batches.iter().all(|batch| batch.num_rows() == 0)
    );
}
