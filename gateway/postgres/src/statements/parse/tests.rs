use super::*;

fn parse(sql: &str) -> PgResult<Statement> {
    Statement::parse(sql, SqlDialect::Standard)
}

fn command(sql: &str) -> Command {
    match parse(sql) {
        Ok(Statement::Command(command)) => command,
        _ => panic!("{sql} is not a command"),
    }
}

#[test]
fn other_statements_are_passed_on_with_their_tags() {
    for (sql, tag, writes) in [
        ("insert into t values (now, 1)", "INSERT 0 7", true),
        ("DELETE FROM t", "DELETE 7", true),
        ("create stable s (ts timestamp) tags (t int)", "CREATE STABLE", true),
        ("CREATE OR REPLACE VIEW v AS SELECT 1", "CREATE VIEW", true),
        ("drop /* c */ database d", "DROP DATABASE", true),
        ("create or replace materialized view v as select 1", "CREATE MATERIALIZED VIEW", true),
        ("refresh materialized view v", "REFRESH MATERIALIZED VIEW", true),
        ("START STREAM s", "START", true),
        ("GRANT READ ON d TO u", "GRANT", true),
        ("(SELECT 1)", "(", false),
        ("USE d", "USE", false),
        ("RESET QUERY CACHE", "RESET", false),
        ("SHOW DATABASES", "SHOW", false),
        ("SHOW \"my-db\".STABLES", "SHOW", false),
        ("SHOW TABLES LIKE 'a%'", "SHOW", false),
        ("SHOW TRANSACTION 5", "SHOW", false),
        ("SHOW ROLE PRIVILEGES", "SHOW", false),
    ] {
        let Ok(Statement::Sql(verb)) = parse(sql) else { panic!("{sql}") };
        assert_eq!((verb.tag(7).as_str(), verb.writes), (tag, writes), "{sql}");
    }
}

#[test]
fn cursors_and_prepared_statements_are_named() {
    let fetch = |name: &str, count, is_move| Command::Fetch { name: name.into(), count, is_move };
    for (sql, expected) in [
        ("FETCH c", fetch("c", Some(1), false)),
        ("FETCH next", fetch("next", Some(1), false)),
        ("FETCH NEXT FROM C", fetch("c", Some(1), false)),
        ("fetch 100 in \"SQL_CUR1\"", fetch("SQL_CUR1", Some(100), false)),
        ("FETCH FORWARD 0 FROM c", fetch("c", Some(0), false)),
        ("FETCH FORWARD ALL FROM c", fetch("c", None, false)),
        ("MOVE ALL c", fetch("c", None, true)),
        ("CLOSE ALL", Command::Close(None)),
        ("CLOSE \"all\"", Command::Close(Some("all".into()))),
        ("DEALLOCATE PREPARE ALL", Command::Deallocate(None)),
        ("DEALLOCATE PREPARE _pg3_0", Command::Deallocate(Some("_pg3_0".into()))),
        ("DEALLOCATE prepare", Command::Deallocate(Some("prepare".into()))),
        ("UNLISTEN *", Command::Acknowledge("UNLISTEN")),
        ("ROLLBACK WORK TO SAVEPOINT \"A\"", Command::RollbackTo("A".into())),
    ] {
        assert_eq!(command(sql), expected, "{sql}");
    }
}

#[test]
fn the_query_of_a_cursor_keeps_its_place() {
    let Ok(Statement::Declare(cursor)) =
        parse("DECLARE é BINARY NO SCROLL CURSOR WITH HOLD\nFOR SELECT $1 FOR READ ONLY")
    else {
        panic!()
    };
    let query = format!("{:43}\n    SELECT $1", "");
    assert_eq!(cursor, Declare { name: "é".into(), query, format: Format::Binary, hold: true });
}

#[test]
fn malformed_and_unsupported_commands_are_refused() {
    for (sql, state) in [
        ("BEGIN READ", "42601"),
        ("BEGIN READ ONLY,", "42601"),
        ("COMMIT PREPARED 'x'", "42601"),
        ("SAVEPOINT", "42601"),
        ("SET", "42601"),
        ("SET jit off", "42601"),
        ("SET application_name = a, b", "42601"),
        ("SET application_name = 'open", "42601"),
        ("DISCARD", "42601"),
        ("DECLARE c CURSOR FOR DELETE FROM t", "42601"),
        ("FETCH 99999999999999999999 c", "42601"),
        ("FETCH -1 FROM c", "55000"),
        ("MOVE ABSOLUTE 0 IN c", "55000"),
        ("LISTEN c", "0A000"),
    ] {
        assert_eq!(parse(sql).err().map(|error| error.state()), Some(state), "{sql}");
    }
}
