//! Standard queries give the same answers when their scans run on another node.

use super::sweep::{AGGREGATES, ALL, REGRESSIONS};
use super::{store, text};
use crate::store::Layout;

fn assert_same(queries: &[String]) {
    let [local, remote] = [Layout::Local, Layout::Remote].map(|layout| store("Asia/Kolkata", layout));
    let wrong = queries.iter().filter_map(|sql| {
        let (expected, found) = (text(&local, sql), text(&remote, sql));
        (expected.is_err() || expected.as_ref().ok() != found.as_ref().ok())
            .then(|| format!("{sql}\n  local  {expected:?}\n  remote {found:?}"))
    });
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_function_runs_on_another_node() {
    let mut queries = Vec::new();
    for calls in ALL {
        for (names, arguments, suffix) in calls {
            let names = names.split(' ').filter(|name| *name != "random");
            let items: Vec<String> =
                names.map(|name| format!("{name}({}){suffix} AS \"{name}\"", arguments.join(", "))).collect();
            let rest = if calls == AGGREGATES || calls == REGRESSIONS {
                "GROUP BY g ORDER BY g"
            } else {
                "ORDER BY ts"
            };
            queries.push(format!("SELECT {} FROM m {rest}", items.join(", ")));
        }
    }
    assert_same(&queries);
}

#[test]
fn operators_run_on_another_node() {
    let queries = [
        "SELECT i FROM m WHERE s ILIKE 'A%' OR s ~ '^1' OR s SIMILAR TO '(x|y)' OR s ~~ '_' ORDER BY ts",
        "SELECT i & 3, i | 8, i # 1, i << 1, -d, NOT ok, ok IS NOT TRUE, i IS DISTINCT FROM 2 FROM m ORDER BY ts",
        "SELECT i FROM m WHERE i IN (0, 2, 3, 4, 5) AND g + 1 BETWEEN 2 AND 3 AND upper(tbname) <> 'X' ORDER BY ts",
        "SELECT ts::date::text, ts::text, ts AT TIME ZONE 'UTC', ts + INTERVAL '1 month', d::int FROM m ORDER BY 2",
        "SELECT i FROM m WHERE ts > now() - INTERVAL '1 year' AND ts::date < current_date ORDER BY i DESC LIMIT 2",
        "SELECT i - (SELECT max(i) FROM m) FROM m WHERE i > (SELECT min(i) FROM m) ORDER BY ts",
        "SELECT count(*) FROM m WHERE g = (SELECT max(g) FROM m)",
        "SELECT count(*) FROM m WHERE random() < 2",
        "SELECT sum(i + (SELECT 1 FROM d1 LIMIT 1)), count(*) FILTER (WHERE g = (SELECT max(g) FROM m)) FROM m",
        "SELECT g, ok, count(DISTINCT s), sum(n) FROM m GROUP BY CUBE (g, ok) ORDER BY 1, 2, 3, 4",
        "SELECT DISTINCT ON (tbname) tbname, i FROM m ORDER BY tbname, ts DESC",
        "SELECT date_trunc('day', ts), avg(d) FROM m GROUP BY 1 ORDER BY 1",
        "WITH RECURSIVE r(x) AS (SELECT min(g) FROM m UNION ALL SELECT x + 1 FROM r JOIN d2 ON x < i) SELECT max(x) FROM r",
        "SELECT a.i, b.i FROM m AS a JOIN m AS b ON a.g + 1 = b.g ORDER BY 1, 2",
    ];
    assert_same(&queries.map(str::to_owned));
}

#[test]
fn functions_are_evaluated_beside_the_scan() {
    let sql = "SELECT date_trunc('day', ts), sum(b + i), mode(upper(s)) FROM m GROUP BY 1";
    let plan = store("Asia/Kolkata", Layout::Remote).explain(sql);
    let boundary = plan.iter().position(|line| line.contains("Network")).unwrap();
    let stage = plan[boundary..].join("\n");
    assert!(stage.contains("mode=Partial") && stage.contains("date_trunc"), "{plan:#?}");
}

#[test]
fn functions_of_both_modes_keep_their_meaning_in_one_stage() {
    let mut store = store("UTC", Layout::Remote);
    store.run("SET sql_dialect = 'tdengine'").unwrap();
    store.run("CREATE VIEW w AS SELECT ts, s, d, length(s) AS bytes, log(d) AS ln FROM d1").unwrap();
    let sql = "SELECT bytes, length(s), ln > 0.9, log(d) > 0.9 FROM w WHERE d > 0";
    assert_eq!(text(&store.standard(), sql).unwrap(), "4,3,true,false");
}
