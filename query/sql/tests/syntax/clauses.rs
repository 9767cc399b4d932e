//! The syntax of time-series clauses, OVER and subqueries: trees, limits, parameters and the tables that are named.

use model::{Code, DurationLiteral, Value};
use sql::ast::relations_named;
use sql::ast::{
    Expr, Fill, FrameBound, JoinKind, Query, Select, SelectItem, SetExpr, Statement, TableRef, TrueFor,
    Window, WindowDuration,
};
use sql::parser::{parse, parse_expr, parse_prepared, parse_query};

fn query(sql: &str) -> Query {
    parse_query(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))
}

fn select(sql: &str) -> Select {
    let SetExpr::Select(select) = query(sql).body else { panic!("not a SELECT: {sql}") };
    *select
}

/// The expressions of the select list with their column names.
fn items(sql: &str) -> Vec<(Expr, String)> {
    let item = |item| match item {
        SelectItem::Expr { expr, alias, text } => (expr, alias.unwrap_or(text)),
        other => panic!("{other:?}"),
    };
    select(sql).items.into_iter().map(item).collect()
}

fn expr(sql: &str) -> Expr {
    parse_expr(sql).unwrap()
}

fn duration(text: &str) -> WindowDuration {
    WindowDuration::Literal(DurationLiteral::parse(text).unwrap())
}

#[track_caller]
fn assert_refused(sql: &str, code: Code, text: &str) {
    let error = parse(sql).unwrap_err();
    assert!(error.code() == code && error.to_string().contains(text), "{sql:.200}: {error}");
}

#[test]
fn window_clauses() {
    let window = |clause: &str| select(&format!("SELECT COUNT(*) FROM t {clause}")).window.unwrap();
    assert_eq!(window("SESSION(ts, '5s')"), Window::Session { column: expr("ts"), gap: duration("5s") });
    let true_for = Some(TrueFor { duration: Some(duration("2s")), rows: Some(3), needs_both: true });
    assert_eq!(
        window("STATE_WINDOW(v, 1, -1) TRUE_FOR(2s AND COUNT 3)"),
        Window::State { expr: expr("v"), extend: Some(1), zeroth: Some(expr("-1")), true_for }
    );
    let true_for = Some(TrueFor { duration: None, rows: Some(3), needs_both: false });
    assert_eq!(
        window("EVENT_WINDOW START WITH v > 1 END WITH b TRUE_FOR(COUNT 3)"),
        Window::Event { start: expr("v > 1"), end: expr("b"), true_for }
    );
    assert_eq!(
        window("COUNT_WINDOW(3, v)"),
        Window::Count { size: 3, slide: None, columns: vec![expr("v")] }
    );
    assert_eq!(window("COUNT_WINDOW(3, 2)"), Window::Count { size: 3, slide: Some(2), columns: vec![] });
    let external = Window::External { query: Box::new(query("SELECT a, b FROM u")), alias: "w".into() };
    assert_eq!(window("EXTERNAL_WINDOW((SELECT a, b FROM u) w)"), external);
    assert_eq!(window("PARTITION BY g EXTERNAL_WINDOW((SELECT a, b FROM u) AS w)"), external);
    assert_refused("SELECT 1 FROM t STATE_WINDOW(v) TRUE_FOR(-1s)", Code::TrueForNegative, "negative");
    assert_refused("SELECT 1 FROM t STATE_WINDOW(v > 1)", Code::Syntax, "own parentheses");
    assert_refused("SELECT 1 FROM t SESSION(ts, 1s) FILL(NULL)", Code::Syntax, "only INTERVAL takes");
    assert_refused("SELECT 1 FROM t FILL(NULL) INTERVAL(1s)", Code::Syntax, "in this order");
}

#[test]
fn interp_clauses() {
    let point = select("SELECT INTERP(v) FROM t RANGE(NOW - 1h, 5m) FILL(NEAR, 1, 2)");
    let interp = point.interp.unwrap();
    assert_eq!((interp.range, interp.around), (Some((expr("NOW - 1h"), None)), Some(duration("5m"))));
    assert_eq!((point.fill, point.fill_defaults.len()), (Some(Fill::Near), 2));
    let span = select("SELECT INTERP(v) FROM t RANGE(1, 9) EVERY(2) FILL(PREV) SURROUND(1s, 0)");
    let interp = span.interp.unwrap();
    assert_eq!(interp.range, Some((expr("1"), Some(expr("9")))));
    assert_eq!(interp.every, Some(WindowDuration::Ticks(2)));
    assert_eq!(span.surround.unwrap().values, [expr("0")]);
}

#[test]
fn window_join_has_signed_offsets() {
    let from = select("SELECT 1 FROM a RIGHT WINDOW JOIN b WINDOW_OFFSET(-2s, 1s) JLIMIT 4").from;
    let Some(TableRef::Join { kind, window_offset: Some((start, end)), limit, .. }) = from else { panic!() };
    assert_eq!((kind, start.count, end.count, limit), (JoinKind::RightWindow, -2, 1, Some(4)));
}

#[test]
fn named_windows_resolve_in_their_own_select() {
    let named = "SELECT SUM(v) OVER w, RANK() OVER (p ORDER BY v) FROM (SELECT v FROM t WINDOW w AS ()) \
                 WINDOW p AS (PARTITION BY g), w AS (p ORDER BY ts ROWS 2 PRECEDING) ORDER BY MAX(v) OVER p";
    let [(sum, _), (rank, _)] = items(named).try_into().unwrap();
    assert_eq!(
        sum,
        expr("SUM(v) OVER (PARTITION BY g ORDER BY ts ROWS BETWEEN 2 PRECEDING AND CURRENT ROW)")
    );
    assert_eq!(rank, expr("RANK() OVER (PARTITION BY g ORDER BY v)"));
    assert_eq!(query(named).order_by[0].expr, expr("MAX(v) OVER (PARTITION BY g)"));
    let Expr::Over { window, .. } = sum else { panic!() };
    assert_eq!(window.frame.unwrap().start, FrameBound::Preceding(Some(expr("2"))));
    assert_eq!(items("SELECT SUM(v) over FROM t")[0].1, "over");
    for sql in [
        "SELECT SUM(v) OVER w FROM t",
        "SELECT SUM(v) OVER w FROM t UNION SELECT 1 FROM t WINDOW w AS ()",
        "SELECT (SELECT SUM(v) OVER w FROM t) FROM t WINDOW w AS ()",
    ] {
        assert_refused(sql, Code::Syntax, "window w is not defined");
    }
    assert_refused("SELECT 1 FROM t WINDOW w AS (), w AS ()", Code::Syntax, "defined twice");
}

#[test]
fn cols_expands_to_one_item_per_output() {
    let cols = |output: &str, name: &str| (expr(&format!("cols(max(v), {output})")), name.to_owned());
    assert_eq!(
        items("SELECT COLS(MAX(v), t.ts, a + 1, b AS c), COLS(MAX(v), d) e FROM t"),
        [cols("t.ts", "ts"), cols("a + 1", "a + 1"), cols("b", "c"), cols("d", "e")]
    );
    assert_eq!(items("SELECT COLS(MAX(v), a) + 1 FROM t")[0].0, expr("cols(max(v), a) + 1"));
    assert_refused("SELECT COLS(MAX(v), a, b) c FROM t", Code::ColsAlias, "alias");
}

#[test]
fn tables_of_subqueries_are_named_in_every_clause() {
    for sql in [
        "SELECT # FROM t",
        "SELECT COUNT(DISTINCT #) FROM t",
        "SELECT SUM(#) OVER () FROM t",
        "SELECT SUM(v) OVER w FROM t WINDOW w AS (PARTITION BY #)",
        "SELECT SUM(v) OVER (ORDER BY #) FROM t",
        "SELECT SUM(v) OVER (ORDER BY v ROWS # PRECEDING) FROM t",
        "SELECT 1 FROM t JOIN t u ON #",
        "SELECT 1 FROM (SELECT # FROM t)",
        "SELECT 1 FROM t WHERE NOT EXISTS #",
        "SELECT 1 FROM t WHERE # IN (SELECT 1)",
        "SELECT 1 FROM t WHERE v NOT IN ((SELECT 1) UNION #)",
        "SELECT 1 FROM t WHERE v > ALL (SELECT #)",
        "SELECT 1 FROM t PARTITION BY #",
        "SELECT 1 FROM t RANGE(1, #)",
        "SELECT 1 FROM t RANGE(#, 1s)",
        "SELECT 1 FROM t FILL(PREV, #)",
        "SELECT 1 FROM t INTERVAL(1s) FILL(VALUE, #)",
        "SELECT 1 FROM t INTERVAL(1s) FILL(PREV) SURROUND(1s, #)",
        "SELECT 1 FROM t SESSION(#, 1s)",
        "SELECT 1 FROM t STATE_WINDOW(v, 0, #)",
        "SELECT 1 FROM t EVENT_WINDOW START WITH v END WITH #",
        "SELECT 1 FROM t EXTERNAL_WINDOW(# w)",
        "SELECT 1 FROM t GROUP BY #",
        "SELECT 1 FROM t HAVING #",
        "SELECT 1 FROM t UNION SELECT 1 ORDER BY #",
    ] {
        let query = query(&sql.replace('#', "(SELECT v FROM d.hidden)"));
        let names: Vec<String> = relations_named(&query).iter().map(ToString::to_string).collect();
        assert_eq!(names, ["t", "d.hidden"], "{sql}");
        assert!(query.has_subquery_outside_from(), "{sql}");
    }
    assert!(!query("SELECT 1 FROM (SELECT 1)").has_subquery_outside_from());
}

#[test]
fn excess_depth_and_expansion_are_refused() {
    let nested = |open: &str, close: &str, n| format!("SELECT {}1{}", open.repeat(n), close.repeat(n));
    let test = move || {
        assert!(parse(&nested("(SELECT ", ")", 15)).is_ok());
        for (open, close) in [
            ("(SELECT ", ")"),
            ("1 IN (SELECT ", ")"),
            ("1 FROM t EXTERNAL_WINDOW((SELECT ", ") w)"),
            ("SUM(1) OVER (ORDER BY ", ")"),
            ("COUNT(DISTINCT ", ")"),
        ] {
            assert_refused(&nested(open, close, 5_000), Code::Syntax, "levels deep");
        }
        // Operator chains add up across subqueries.
        assert_refused(
            &nested("(SELECT ", &format!("){}", "+1".repeat(100)), 2),
            Code::Syntax,
            "levels deep",
        );
        assert_refused("SELECT SUM(v) OVER w FROM t WINDOW w AS (w)", Code::Syntax, "levels deep");
        assert_refused(
            &nested("COLS(MAX((SELECT ", ")), a, b, c, d, e, f)", 10),
            Code::NotSupported,
            "expand",
        );
        assert_refused(&nested("(SELECT 1), ", "", 300), Code::NotSupported, "subqueries");
        assert_refused(&nested("RANK() OVER (), ", "", 300), Code::NotSupported, "OVER");
    };
    // As large as those of the server's workers.
    std::thread::Builder::new().stack_size(8 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn parameters_bind_in_the_new_clauses() {
    let int = |n| Expr::Literal(Value::Int(n));
    let text = |text: &str| Expr::Literal(Value::Text(text.into()));
    for (sql, constants, written) in [
        ("SELECT 1 FROM t SESSION(ts, ?)", vec![text("5s")], vec!["5s"]),
        ("SELECT 1 FROM t COUNT_WINDOW(?, ?)", vec![int(4), int(2)], vec!["4", "2"]),
        ("SELECT 1 FROM t RANGE(?, ?) EVERY(?)", vec![int(4), int(9), text("1s")], vec!["4", "9", "1s"]),
        (
            "SELECT 1 FROM a LEFT WINDOW JOIN b WINDOW_OFFSET(?, ?) JLIMIT ?",
            vec![text("-1s"), text("2s"), int(3)],
            vec!["-1s", "2s", "3"],
        ),
        (
            "SELECT SUM(v) OVER w FROM t WHERE v IN (SELECT 1 WHERE ?) WINDOW w AS (ROWS ? PRECEDING) LIMIT ?",
            vec![int(1), int(2), int(3)],
            vec!["1", "2", "3"],
        ),
    ] {
        let plain = written.iter().fold(sql.to_owned(), |sql, value| sql.replacen('?', value, 1));
        assert_eq!(parse_prepared(sql, Some(constants)).unwrap(), Statement::Query(Box::new(query(&plain))));
        assert!(parse_prepared(sql, None).is_ok(), "{sql}");
    }
}

#[test]
fn topics_refuse_what_reads_other_rows() {
    for (source, construct) in [
        ("SELECT SUM(v) OVER () FROM t", "OVER"),
        ("SELECT v FROM t WHERE v IN (SELECT 1)", "subquery"),
        ("STABLE s WHERE g = (SELECT 1)", "subquery"),
        ("SELECT INTERP(v) FROM t RANGE(1) FILL(PREV)", "interp"),
        ("SELECT v FROM t EVERY(1s)", "EVERY"),
        ("SELECT COLS(MAX(v), ts) FROM t", "cols"),
        ("SELECT a.v FROM a LEFT ASOF JOIN b", "join"),
    ] {
        assert_refused(&format!("CREATE TOPIC p AS {source}"), Code::InvalidTopicQuery, construct);
    }
}
