use std::assert_matches;

use model::Code;
use model::source::{Mapping, PayloadFormat};

use super::{error, parse};
use crate::ast::{KafkaStatement, Show, Statement};

fn kafka(sql: &str) -> KafkaStatement {
    match parse(sql) {
        Ok(Statement::Kafka(statement)) => *statement,
        other => panic!("{sql}: {other:?}"),
    }
}

#[test]
fn a_mapping_takes_the_target_of_a_source() {
    let sql = "create kafka mapping if not exists 'Plant.ovens' into d.s table 't_${key}' columns (*) \
               with (timeunit = 's');";
    let KafkaStatement::CreateMapping { if_not_exists: true, name, target } = kafka(sql) else { panic!() };
    let mapping = Mapping {
        stable: "s".into(),
        table: "t_${key}".into(),
        takes_all_keys: true,
        format: PayloadFormat::Json,
        ..Mapping::default()
    };
    assert_eq!((name.as_str(), target.database.as_deref()), ("Plant.ovens", Some("d")));
    assert_eq!((target.mapping, target.options), (Some(mapping), vec![("timeUnit".into(), "s".into())]));

    let sql = "CREATE KAFKA MAPPING Points INTO DATABASE d FORMAT LINE";
    let KafkaStatement::CreateMapping { if_not_exists: false, name, target } = kafka(sql) else { panic!() };
    assert_eq!((name.as_str(), target.database.as_deref(), target.mapping), ("points", Some("d"), None));
}

#[test]
fn mappings_are_dropped_and_shown_and_kafka_stays_a_name() {
    let dropped = KafkaStatement::DropMapping { if_exists: true, name: "A-b".into() };
    assert_eq!(kafka("DROP KAFKA MAPPING IF EXISTS `A-b`"), dropped);
    assert_matches!(parse("SHOW KAFKA MAPPINGS"), Ok(Statement::Show(Show::KafkaMappings)));
    for sql in ["CREATE DATABASE kafka", "USE kafka", "SHOW kafka.TABLES", "SELECT kafka FROM kafka.kafka"] {
        assert!(parse(sql).is_ok(), "{sql}");
    }
}

#[test]
fn errors_name_the_kafka_statement() {
    assert!(error("CREATE KAFKA TOPIC t").help().contains("CREATE KAFKA MAPPING"));
    assert!(error("DROP KAFKA MAPPING").help().contains("DROP KAFKA MAPPING"));
    assert!(error("CREATE KAFKA MAPPING m FOR 'a' INTO d.s").help().contains("INTO DATABASE db FORMAT LINE"));
    assert_eq!(error("CREATE KAFKA MAPPING m INTO DATABASE d FORMAT LINE x").code(), Code::Syntax);
    let twice = "CREATE KAFKA MAPPING m INTO d.s TABLE 't' COLUMNS (*, *)";
    assert_eq!(error(twice).code(), Code::KafkaMappingInvalid);
}
