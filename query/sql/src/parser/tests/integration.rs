use model::integration::{SecretJson, SinkType};
use model::{Code, VgroupId};

use super::{error, parse, refused};
use crate::ast::{
    AlterIntegration as Alter, CreateIntegration, IntegrationSetting, IntegrationSource as Source,
    IntegrationStatement as Parsed, Show, ShowIntegration, Statement,
};

fn integration(sql: &str) -> Parsed {
    match parse(sql) {
        Ok(Statement::Integration(statement)) => statement,
        other => panic!("{sql}: {other:?}"),
    }
}

fn setting(key: &str, json: &str) -> IntegrationSetting {
    IntegrationSetting { key: key.into(), value: SecretJson(json.into()) }
}

#[test]
fn create_takes_every_clause() {
    let sql = "create integration if not exists 'Night Shift' type http from topic A, `B` disabled check \
               with ('url' = 'it''s', 'n' = -007, 'f' = .5, 'b' = TRUE);";
    let expected = CreateIntegration {
        if_not_exists: true,
        name: "Night Shift".into(),
        sink: SinkType::Http,
        source: Source::Topics(vec!["a".into(), "B".into()]),
        disabled: true,
        check: true,
        settings: vec![
            setting("url", "\"it's\""),
            setting("n", "-7"),
            setting("f", "0.5"),
            setting("b", "true"),
        ],
    };
    assert_eq!(integration(sql), Parsed::Create(expected));
}

#[test]
fn changes_name_their_integration() {
    let name = || "h".to_owned();
    let alter = |change, check| Parsed::Alter { name: name(), change, check };
    let skip = |vgroup, version| Parsed::Skip { name: name(), vgroup, version };
    let json = || SecretJson("{}".into());
    for (sql, expected) in [
        ("ALTER INTEGRATION h SET ('a' = 1) CHECK", alter(Alter::Set(vec![setting("a", "1")]), true)),
        ("ALTER INTEGRATION h UNSET ('a', 'b')", alter(Alter::Unset(vec!["a".into(), "b".into()]), false)),
        ("ALTER INTEGRATION h FROM TOPIC t", alter(Alter::Source(Source::Topics(vec!["t".into()])), false)),
        (
            "ALTER INTEGRATION h FROM MQTT ('A/+', '#')",
            alter(Alter::Source(Source::Mqtt(vec!["A/+".parse().unwrap(), "#".parse().unwrap()])), false),
        ),
        ("ALTER INTEGRATION h RENAME TO 'G'", alter(Alter::Rename("G".into()), false)),
        ("ALTER INTEGRATION h SKIP TO LATEST", skip(None, None)),
        ("ALTER INTEGRATION h SKIP VGROUP 2 TO VERSION 9", skip(Some(VgroupId(2)), Some(9))),
        ("ENABLE INTEGRATION H", Parsed::Enable(name())),
        ("DISABLE INTEGRATION `h`", Parsed::Disable(name())),
        ("RESTART INTEGRATION 'h'", Parsed::Restart(name())),
        ("CHECK INTEGRATION h", Parsed::Check(name())),
        ("DROP INTEGRATION IF EXISTS h", Parsed::Drop { if_exists: true, name: name() }),
        ("CREATE INTEGRATION FROM JSON '{}' CHECK", Parsed::SaveJson { entity: json(), check: true }),
        ("CHECK INTEGRATION FROM JSON '{}'", Parsed::CheckJson(json())),
    ] {
        assert_eq!(integration(sql), expected);
    }
}

#[test]
fn show_forms() {
    let name = || "h".to_owned();
    for (sql, expected) in [
        ("SHOW INTEGRATIONS LIKE 'h%'", ShowIntegration::List { like: Some("h%".into()) }),
        ("SHOW EXECUTORS", ShowIntegration::Executors),
        ("SHOW CREATE INTEGRATION h", ShowIntegration::Create(name())),
        ("SHOW CREATE INTEGRATION h AS JSON", ShowIntegration::Json(name())),
        ("SHOW DEAD LETTERS FROM h", ShowIntegration::DeadLetters { name: name(), limit: None }),
        (
            "SHOW INTEGRATION h EVENTS TYPE stats LIMIT 3",
            ShowIntegration::Events { name: name(), kind: Some("STATS".into()), limit: Some(3) },
        ),
    ] {
        assert_eq!(parse(sql).unwrap(), Statement::Show(Show::Integration(expected)));
    }
}

#[test]
fn the_new_words_stay_usable_as_names() {
    for sql in ["SELECT integration, restart, events, letters FROM executors", "SHOW integrations.TABLES"] {
        assert!(parse(sql).is_ok(), "{sql}");
    }
}

#[test]
fn bad_statements_get_a_code_a_place_and_a_hint() {
    let long_name = format!("DROP INTEGRATION '{}'", "n".repeat(256));
    for (sql, code) in [
        ("CREATE INTEGRATION h TYPE FTP FROM TOPIC t", Code::IntegrationConfig),
        ("CREATE INTEGRATION h TYPE HTTP FROM MQTT ('a/#/b')", Code::MqttTopic),
        ("CREATE INTEGRATION h TYPE KAFKA FROM MQTT ()", Code::Syntax),
        ("CREATE INTEGRATION h TYPE MQTT FROM MQTT 'a'", Code::Syntax),
        ("CREATE INTEGRATION h FROM TOPIC t", Code::Syntax),
        ("ALTER INTEGRATION h TYPE KAFKA", Code::IntegrationType),
        ("ALTER INTEGRATION h SET ('a' = 1e999)", Code::Syntax),
        ("ALTER INTEGRATION h SET ('a' =", Code::IncompleteSql),
        ("ALTER INTEGRATION h SKIP VGROUP 4294967296 TO LATEST", Code::Syntax),
        ("SHOW INTEGRATION h EVENTS TYPE debug", Code::Syntax),
        (&long_name, Code::InvalidIdentifier),
    ] {
        let error = error(sql);
        assert_eq!(error.code(), code, "{sql}");
        assert!(error.place().is_some() && !error.help().is_empty(), "{sql}");
    }
    assert_eq!(refused("CREATE INTEGRATION h TYP HTTP WITH ('a' = 1)").1, "syntax error near \"typ\"");
}

#[test]
fn errors_and_debug_output_hide_secrets() {
    for sql in [
        "CREATE INTEGRATION h TYPE HTTP FORM TOPIC t WITH ('password' = 'hunter2')",
        "CREATE INTEGRATON h TYPE HTTP FROM TOPIC t WITH ('password' = 'hunter2')",
        "CRATE INTEGRATION h TYPE HTTP FROM TOPIC t WITH (password = 'hunter2')",
        "CREATE INTEGRATION h TYPE HTTP FROM TOPIC `` WITH ('password' = 'hunter2')",
        "ALTER INTEGRATION h SET ('password' = hunter2)",
        "ALTER INTEGRATION h SET (password hunter2)",
        "ALTER INTEGRATION h SET ('password' = 'hunter2)",
        "ALTER INTEGRATION h SET ('password' = 'a'hunter2')",
        "CHECK INTEGRATION FROM JSON {\"password\": \"hunter2\"}",
        "CHEK INTEGRATON FROM JSON '{\"password\": \"hunter2\"}'",
        "ALTER INTEGRATION h SET ('password' = 'hunter2')",
    ] {
        let shown = format!("{:?}", parse(sql));
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}
