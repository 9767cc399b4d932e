use model::Code;
use model::integration::{SecretJson, SinkType};
use model::source::{Mapping, PayloadFormat};

use super::{error, parse};
use crate::ast::{
    AlterSource, At, CreateSource, IntegrationSetting, IntegrationStatement, RuleStatement, Show,
    ShowIntegration, ShowSource, SourceStatement as Parsed, SourceTarget, Statement,
};

fn source(sql: &str) -> Parsed {
    match parse(sql) {
        Ok(Statement::Integration(IntegrationStatement::Source(statement))) => *statement,
        other => panic!("{sql}: {other:?}"),
    }
}

fn pairs(name: &str, value: &str) -> Vec<(String, String)> {
    vec![(name.into(), value.into())]
}

#[test]
fn create_takes_the_clauses_of_a_mapping() {
    let sql = "create source if not exists 'In' type kafka disabled check with ('topics' = 'a') into d.s table 't_${key}' \
               tags (p = '${partition}') columns (v = '$[0]', *) format csv with (timeunit = 's');";
    let mapping = Mapping {
        stable: "s".into(),
        table: "t_${key}".into(),
        tags: pairs("p", "${partition}"),
        columns: pairs("v", "$[0]"),
        takes_all_keys: true,
        format: PayloadFormat::Csv,
    };
    let expected = CreateSource {
        if_not_exists: true,
        name: "In".into(),
        kind: SinkType::Kafka,
        disabled: true,
        check: true,
        settings: vec![IntegrationSetting { key: "topics".into(), value: SecretJson("\"a\"".into()) }],
        target: SourceTarget {
            database: Some("d".into()),
            mapping: Some(mapping),
            options: pairs("timeUnit", "s"),
            at: At::default(),
        },
    };
    assert_eq!(source(sql), Parsed::Create(expected));
}

#[test]
fn the_other_forms_name_their_source() {
    let name = || "s".to_owned();
    let alter = |change, check| Parsed::Alter { name: name(), change, check };
    let lines =
        SourceTarget { database: Some("d".into()), mapping: None, options: Vec::new(), at: At::default() };
    for (sql, expected) in [
        ("ALTER SOURCE s INTO DATABASE d FORMAT LINE CHECK", alter(AlterSource::Target(lines), true)),
        ("ALTER SOURCE s UNSET ('a')", alter(AlterSource::Unset(vec!["a".into()]), false)),
        ("ALTER SOURCE s RENAME TO 'T'", alter(AlterSource::Rename("T".into()), false)),
        ("ENABLE SOURCE S", Parsed::Enable(name())),
        ("DISABLE SOURCE s", Parsed::Disable(name())),
        ("RESTART SOURCE s", Parsed::Restart(name())),
        ("CHECK SOURCE s", Parsed::Check(name())),
        ("DROP SOURCE IF EXISTS s", Parsed::Drop { if_exists: true, name: name() }),
        ("CHECK SOURCE FROM JSON '{}'", Parsed::CheckJson(SecretJson("{}".into()))),
    ] {
        assert_eq!(source(sql), expected);
    }
    for (sql, expected) in [
        ("SHOW SOURCES", ShowSource::List { like: None }),
        ("SHOW CREATE SOURCE s", ShowSource::Create(name())),
        ("SHOW CREATE SOURCE s AS JSON", ShowSource::Json(name())),
        ("SHOW SOURCE s EVENTS LIMIT 3", ShowSource::Events { name: name(), kind: None, limit: Some(3) }),
    ] {
        assert_eq!(
            parse(sql).unwrap(),
            Statement::Show(Show::Integration(ShowIntegration::Source(expected)))
        );
    }
}

#[test]
fn retry_names_a_queue_only_with_a_name_after_queue() {
    let of_integration =
        |name: &str| Statement::Integration(IntegrationStatement::RetryDeadLetters(name.into()));
    assert_eq!(parse("RETRY DEAD LETTERS FROM Hook").unwrap(), of_integration("hook"));
    assert_eq!(parse("retry dead letters from queue;").unwrap(), of_integration("queue"));
    let of_queue = Statement::Rules(RuleStatement::RetryDeadLetters { queue: "Main".into() });
    assert_eq!(parse("RETRY DEAD LETTERS FROM QUEUE Main").unwrap(), of_queue);
}

#[test]
fn the_new_words_stay_usable_as_names() {
    for sql in [
        "SELECT source, retry, line FROM sources",
        "SHOW sources.TABLES",
        "SHOW source.STABLES",
        "USE source",
    ] {
        assert!(parse(sql).is_ok(), "{sql}");
    }
}

#[test]
fn bad_statements_get_a_code_a_place_and_a_hint_and_hide_secrets() {
    let create = |rest: &str| format!("CREATE SOURCE s TYPE MQTT WITH ('password' = 'hunter2') {rest}");
    for (sql, code) in [
        (create(""), Code::IncompleteSql),
        (create("INTO DATABASE d FORMAT JSON"), Code::Syntax),
        (create("INTO d.s TABLE 't' COLUMNS (*) FORMAT LINE"), Code::Syntax),
        (create("INTO d.s TABLE '${key' COLUMNS (*)"), Code::IntegrationConfig),
        (create("INTO d.s TABLE 't' COLUMNS (*) WITH ('password' = 'hunter2')"), Code::IntegrationConfig),
        ("CREATE SOURCE s TYPE HTTP WITH ('password' = 'hunter2')".into(), Code::IntegrationConfig),
        ("CREATE SOURCE s TYPE MQTT WITH (password = hunter2)".into(), Code::Syntax),
        ("ALTER SOURCE s SET ('password' = 'a'hunter2')".into(), Code::Syntax),
        ("ALTER SOURCE s TYPE KAFKA".into(), Code::IntegrationType),
        ("RETRY LETTERS FROM s".into(), Code::Syntax),
    ] {
        let error = error(&sql);
        assert_eq!(error.code(), code, "{sql}");
        assert!(error.place().is_some() && !error.help().is_empty(), "{sql}");
        assert!(!format!("{error:?}").contains("hunter2"), "{error}");
    }
}
