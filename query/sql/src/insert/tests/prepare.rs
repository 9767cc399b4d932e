use model::Place;

use super::super::prepare::{Parameter, PreparedInsert, prepare_insert};
use super::*;

fn prepare(sql: &str) -> Result<PreparedInsert> {
    prepare_insert(sql, &context(), &mut Fake::new(Precision::Ms, 1))
}

/// Where rows go, their table, its tags, and what each `?` stands for.
fn shown(sql: &str) -> String {
    let PreparedInsert { target, table, tags, parameters } =
        prepare(sql).unwrap_or_else(|e| panic!("{sql}: {e}"));
    let parameter = |parameter: &Parameter| match parameter {
        Parameter::TableName => "name".to_owned(),
        Parameter::Tag(at) => format!("tag{at}"),
        Parameter::Column(id) => format!("c{id}"),
    };
    let parameters: Vec<_> = parameters.iter().map(parameter).collect();
    let tags = tags.map(|tags| tags.iter().map(ToString::to_string).collect::<Vec<_>>().join(","));
    let known = |text: Option<String>| text.unwrap_or_else(|| "-".into());
    format!("{target} {} {} {}", known(table), known(tags), parameters.join(" "))
}

#[test]
fn each_parameter_has_its_meaning() {
    for (sql, expected) in [
        ("INSERT INTO t VALUES (?,?,?)", "g.t t - c1 c2 c3"),
        ("insert into g.t (d, ts) values (?, ?);", "g.t t - c3 c1"),
        ("INSERT INTO c VALUES (?,?,?,?)", "g.m c - c1 c2 c3 c4"),
        ("INSERT INTO x USING m TAGS ('north',?) (ts,i) VALUES (?,?)", "g.m x north,NULL tag1 c1 c2"),
        ("INSERT INTO ? USING m (no) TAGS (?) VALUES (?,?,?,?)", "g.m - NULL,NULL name tag1 c1 c2 c3 c4"),
        ("INSERT INTO ? (ts,v) USING g.m TAGS (?,7) VALUES (?,?)", "g.m - NULL,7 name tag0 c1 c3"),
        ("INSERT INTO m (no,i,tbname,ts) VALUES (?,?,?,?)", "g.m - NULL,NULL tag1 c2 name c1"),
    ] {
        assert_eq!(shown(sql), expected, "{sql}");
    }
}

#[test]
fn what_cannot_be_prepared_says_so() {
    for (sql, code, column) in [
        ("INSERT INTO ? VALUES (?)", Code::NotSupported, 13),
        ("INSERT INTO t VALUES (?,1,?)", Code::NotSupported, 25),
        ("INSERT INTO t VALUES (?,?)", Code::ColumnCount, 26),
        ("INSERT INTO t VALUES (?,?,?,?)", Code::ColumnCount, 28),
        ("INSERT INTO t VALUES (?,?,?) (?,?,?)", Code::InsertSyntax, 30),
        ("INSERT INTO t (ts,zz) VALUES (?,?)", Code::InvalidColumn, 19),
        ("INSERT INTO c (ts,no) VALUES (?,?)", Code::InvalidColumn, 19),
        ("INSERT INTO ? USING nope TAGS (?) VALUES (?)", Code::TableNotExist, 21),
        ("INSERT INTO ? USING t TAGS (?) VALUES (?)", Code::InsertSyntax, 29),
        ("INSERT INTO ? USING c TAGS (?,?) VALUES (?)", Code::InsertSyntax, 29),
        ("INSERT INTO ? USING m TAGS (?) VALUES (?)", Code::InsertSyntax, 30),
    ] {
        let error = prepare(sql).unwrap_err();
        assert_eq!((error.code(), error.place()), (code, Some(Place { line: 1, column })), "{sql}: {error}");
    }
    for sql in
        ["INSERT INTO t (i) VALUES (?)", "INSERT INTO m (ts,i) VALUES (?,?)", "INSERT INTO m VALUES (?)"]
    {
        assert_eq!(prepare(sql).unwrap_err().code(), Code::InvalidOperation, "{sql}");
    }
}
