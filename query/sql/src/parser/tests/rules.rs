use std::assert_matches;

use model::Code;
use model::integration::SecretJson;
use model::rules::Uuid;

use super::{error, parse};
use crate::ast::{
    AlterQueue, IntegrationSetting, RuleStatement as Parsed, Show, ShowAlarms, ShowRules, Statement,
};

#[test]
fn statements_take_every_clause() {
    let settings = || vec![IntegrationSetting { key: "k".into(), value: SecretJson("2".into()) }];
    let alter = |change| Parsed::AlterQueue { name: "Main".into(), change };
    let bind = |kind: Option<&str>, from_earliest| {
        alter(AlterQueue::Bind { topic: "t".into(), kind: kind.map(Into::into), from_earliest })
    };
    let create = |or_replace, name: Option<&str>, options| Parsed::CreateChain {
        or_replace,
        name: name.map(Into::into),
        file: SecretJson("{}".into()),
        options,
    };
    for (sql, expected) in [
        (
            "create queue if not exists Slow with ('k' = 2)",
            Parsed::CreateQueue { if_not_exists: true, name: "Slow".into(), properties: settings() },
        ),
        ("alter queue Main set ('k' = 2)", alter(AlterQueue::Set(settings()))),
        ("alter queue `Main` bind topic T", bind(None, false)),
        ("alter queue 'Main' bind topic t as 'X' from earliest", bind(Some("X"), true)),
        ("alter queue Main bind topic t from latest", bind(None, false)),
        ("alter queue Main unbind topic t", alter(AlterQueue::Unbind("t".into()))),
        (
            "alter queue Main skip partition 3 to latest",
            alter(AlterQueue::Skip { partition: 3, version: None }),
        ),
        (
            "alter queue Main skip partition 0 to version 9",
            alter(AlterQueue::Skip { partition: 0, version: Some(9) }),
        ),
        ("drop queue if exists q", Parsed::DropQueue { if_exists: true, name: "q".into() }),
        ("create rule chain from json '{}'", create(false, None, Vec::new())),
        (
            "create or replace rule chain 'A b' from json '{}' with ('k' = 2)",
            create(true, Some("A b"), settings()),
        ),
        ("alter rule chain C set root", Parsed::SetRoot { name: "c".into(), queue: None }),
        (
            "alter rule chain c set root of queue Q",
            Parsed::SetRoot { name: "c".into(), queue: Some("Q".into()) },
        ),
        ("drop rule chain c", Parsed::DropChain { if_exists: false, name: "c".into() }),
        ("ack alarm '00000000-0000-0000-0000-000000000000'", Parsed::AckAlarm(Uuid::default())),
        ("clear alarm '00000000-0000-0000-0000-000000000000'", Parsed::ClearAlarm(Uuid::default())),
    ] {
        assert_eq!(parse(sql).unwrap(), Statement::Rules(expected), "{sql}");
    }
    assert_eq!(error("ack alarm 'x'").code(), Code::InvalidParameters);
    assert!(error("alter queue q skip partition 1 to 5").help().contains("TO VERSION"));
}

#[test]
fn show_has_every_form() {
    let alarms = ShowAlarms { is_cleared: Some(false), like: Some("H%".into()), limit: Some(2) };
    for (sql, expected) in [
        ("show queues like 'M%'", ShowRules::Queues { like: Some("M%".into()) }),
        ("show queue Main partitions", ShowRules::Partitions("Main".into())),
        (
            "show queue q events type error limit 1",
            ShowRules::Events { queue: "q".into(), kind: Some("ERROR".into()), limit: Some(1) },
        ),
        (
            "show dead letters from queue q limit 1",
            ShowRules::DeadLetters { queue: "q".into(), limit: Some(1) },
        ),
        ("show rule chains", ShowRules::Chains { like: None }),
        ("show create rule chain 'A b'", ShowRules::CreateChain("A b".into())),
        ("show alarms", ShowRules::Alarms(ShowAlarms::default())),
        ("show alarms active like 'H%' limit 2", ShowRules::Alarms(alarms)),
    ] {
        assert_eq!(parse(sql).unwrap(), Statement::Show(Show::Rules(expected)), "{sql}");
    }
}

#[test]
fn the_new_words_stay_usable_as_names() {
    for sql in ["show dead letters from queue", "show dead letters from queue limit 3;"] {
        assert_matches!(parse(sql), Ok(Statement::Show(Show::Integration(_))), "{sql}");
    }
    for word in
        ["queue", "queues", "rule", "chain", "chains", "alarm", "alarms", "bind", "ack", "clear", "root"]
    {
        parse(&format!("select {word} from {word}.{word}")).unwrap();
        parse(&format!("show {word}.tables")).unwrap();
    }
}

#[test]
fn errors_and_debug_output_do_not_quote_a_chain() {
    for sql in [
        "create rule chain c from '{\"password\":\"hush\"}'",
        "create rule chain c json '{\"password\":\"hush\"}'",
        "create or replace rule chain c from json '{\"password\":\"it'hush'\"}'",
        "craete rule chain '{\"password\":\"hush\"}'",
        "create rule chian c from json '{\"password\":\"hush\"}'",
        "create rule chain c from json '{\"password\":\"hush",
    ] {
        assert!(!error(sql).to_string().contains("hush"), "{sql}");
    }
    assert!(!format!("{:?}", parse("create rule chain from json 'hush'").unwrap()).contains("hush"));
}
