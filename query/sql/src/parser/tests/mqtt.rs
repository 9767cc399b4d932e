use std::assert_matches;

use model::Code;

use super::{error, parse};
use crate::ast::{
    DeviceToken, GranteeKind, MqttStatement as Parsed, PayloadFormat, SessionOwner, Show, ShowMqtt, Statement,
};

fn mqtt(sql: &str) -> Parsed {
    match parse(sql) {
        Ok(Statement::Mqtt(statement)) => *statement,
        other => panic!("{sql}: {other:?}"),
    }
}

fn pairs(list: &[(String, String)]) -> Vec<String> {
    list.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

#[test]
fn devices_take_every_clause() {
    let sql = "create mqtt device if not exists 'Pump 1' token 'it''s' into db.S tags (A = 'x', `B` = -1.5, c = TRUE);";
    let Parsed::CreateDevice(device) = mqtt(sql) else { panic!() };
    assert!(device.if_not_exists && !format!("{device:?}").contains("it's"));
    assert_eq!((device.name.as_str(), device.stable.name.as_str()), ("Pump 1", "s"));
    assert_eq!(device.token, Some(DeviceToken("it's".into())));
    assert_eq!(pairs(&device.tags), ["a=x", "B=-1.5", "c=true"]);
    assert_eq!(mqtt("alter mqtt device Pump token"), Parsed::SetToken { name: "pump".into(), token: None });
    assert_eq!(
        mqtt("drop mqtt device if exists 'P'"),
        Parsed::DropDevice { if_exists: true, name: "P".into() }
    );
}

#[test]
fn a_device_is_a_gateway_only_if_it_is_marked() {
    for (rest, is_gateway) in [
        ("gateway into s", true),
        ("token 't' gateway into s", true),
        ("into s gateway", true),
        ("into s tags (a = 1) gateway", true),
        ("into gateway", false),
    ] {
        let Parsed::CreateDevice(device) = mqtt(&format!("create mqtt device gateway {rest}")) else {
            panic!()
        };
        assert_eq!((device.name.as_str(), device.is_gateway), ("gateway", is_gateway), "{rest}");
    }
    for (value, is_gateway) in [("", true), ("true", true), ("false", false)] {
        let expected = Parsed::SetGateway { name: "g".into(), is_gateway };
        assert_eq!(mqtt(&format!("alter mqtt device g gateway {value}")), expected);
    }
    assert_matches!(mqtt("grant mqtt publish '$devices/#' to g"), Parsed::Grant { publish: true, .. });
}

#[test]
fn a_session_is_named_by_its_client_id_and_owner() {
    for (rest, owner) in [
        ("", None),
        ("for device 'D'", Some(SessionOwner::Device("D".into()))),
        ("for user Ann", Some(SessionOwner::User("ann".into()))),
        ("for anonymous", Some(SessionOwner::Anonymous)),
    ] {
        let expected = Parsed::DropSession { if_exists: true, client_id: "A/b".into(), owner };
        assert_eq!(mqtt(&format!("drop mqtt session if exists 'A/b' {rest}")), expected);
    }
    assert!(error("drop mqtt session 'a' for ann").help().contains("USER name"));
    let show = ShowMqtt::Sessions { like: Some("a%".into()) };
    assert_eq!(parse("show mqtt sessions like 'a%'").unwrap(), Statement::Show(Show::Mqtt(show)));
}

#[test]
fn mappings_take_every_clause() {
    let sql = "create mqtt mapping M for 'a/+/#' into s table 't_${topic[9]}' tags (c = '${clientId}') \
               columns (v = '$[0]', ts = '$[1]') format csv";
    let Parsed::CreateMapping(mapping) = mqtt(sql) else { panic!() };
    assert_eq!((mapping.name.as_str(), mapping.filter.as_str()), ("m", "a/+/#"));
    assert_eq!((mapping.table.as_str(), mapping.format), ("t_${topic[9]}", PayloadFormat::Csv));
    assert_eq!(pairs(&[mapping.tags, mapping.columns].concat()), ["c=${clientId}", "v=$[0]", "ts=$[1]"]);
}

#[test]
fn mappings_take_all_keys_and_options() {
    let with = "with (TIMEUNIT = 's', 'timeZone' = '+08:00')";
    for rest in
        [format!("(*, ts = '$[Time]') format json {with}"), format!("(ts = '$[Time]', *) {with} format json")]
    {
        let sql = format!("create mqtt mapping m for 'a/+' into s table 'a.${{topic[1]}}' columns {rest}");
        let Parsed::CreateMapping(mapping) = mqtt(&sql) else { panic!() };
        assert!(mapping.takes_all_keys);
        assert_eq!(pairs(&mapping.columns), ["ts=$[Time]"]);
        assert_eq!(pairs(&mapping.options), ["timeUnit=s", "timeZone=+08:00"]);
    }
}

#[test]
fn a_grantee_may_be_called_device() {
    for (grantee, kind, name) in [
        ("device;", None, "device"),
        ("device device", Some(GranteeKind::Device), "device"),
        ("user 'Ann'", Some(GranteeKind::User), "Ann"),
    ] {
        let filter = "a/#".parse().unwrap();
        let expected = Parsed::Grant { give: false, publish: false, filter, kind, name: name.into() };
        assert_eq!(mqtt(&format!("revoke mqtt subscribe 'a/#' from {grantee}")), expected);
    }
}

#[test]
fn no_word_becomes_reserved() {
    assert_eq!(parse("show mqtt grants").unwrap(), Statement::Show(Show::Mqtt(ShowMqtt::Grants)));
    for sql in
        ["show mqtt.tables", "create database mqtt", "select device, mapping, publish from mqtt.devices"]
    {
        parse(sql).unwrap();
    }
    assert!(error("create table device (ts timestamp, token 7)").message().contains("near \"7)\""));
}

#[test]
fn invalid_definitions_are_refused_at_their_place() {
    let mapping = |rest: &str| format!("create mqtt mapping m for 'a/+' into s table {rest}");
    for (sql, code, cause) in [
        (format!("create mqtt device '{}' into s", "n".repeat(513)), Code::MqttDefinition, "name"),
        ("create mqtt device d token '' into s".to_owned(), Code::MqttDefinition, "token"),
        ("create mqtt device d into s tags (a = 1, A = 2)".to_owned(), Code::MqttDefinition, "twice"),
        ("grant mqtt publish 'a/#/b' to d".to_owned(), Code::MqttTopic, "last level"),
        ("grant mqtt publish '$SYS/#' to d".to_owned(), Code::MqttTopic, "start with $"),
        (mapping("'${topic[2]}' columns (v = 1)"), Code::MqttDefinition, "${topic[2]}"),
        (mapping("'t' columns (v = '${value}')"), Code::MqttDefinition, "${value}"),
        (mapping("'t' columns (v = '$[value')"), Code::MqttDefinition, "not closed"),
        (mapping("'t' tags (v = 1) columns (v = 1)"), Code::MqttDefinition, "twice"),
        (mapping("'' columns (v = 1)"), Code::MqttDefinition, "table name"),
        (mapping("'t' columns (*, *)"), Code::MqttDefinition, "twice"),
        (mapping("'t' tags (*) columns (*)"), Code::Syntax, "*"),
        (mapping("'t' columns (*) with ('unit' = 's')"), Code::MqttDefinition, "unknown option unit"),
        (mapping("'t' columns (*) with ('timeUnit' = 's', 'timeunit' = 's')"), Code::MqttDefinition, "twice"),
        (mapping("'t' columns (v = 1) format xml"), Code::Syntax, "xml"),
    ] {
        let error = error(&sql);
        assert_eq!(error.code(), code, "{sql}");
        assert!(error.message().contains(cause) && error.place().is_some(), "{sql}: {error}");
    }
}

#[test]
fn errors_never_quote_a_token() {
    for sql in [
        "create mqtt device d token hush into s",
        "create mqtt device d 'hush' into s",
        "create mqtt device d token 'hush into s",
        "create mqtt device d token 'a'hush' into s",
        "create mqtt device d token 'hush\n' into s",
        "create mqtt device if exists d token 'hush' into s",
        "create mqtt device d into s token 'hush'",
        "create mqtt device d into `` token 'hush'",
        "create mqtt devise d token 'hush' into s",
        "create mqt device d token 'hush' into s",
        "creat mqtt device d token 'hush' into s",
        "create device d token 'hush' into s",
        "alter mqtt device d set token 'hush'",
        "alter mqtt device d token hush",
        "show users; alter mqtt device d token 'hush'",
    ] {
        let error = error(sql);
        assert!(!format!("{error} {error:?}").contains("hush"), "{sql}: {error}");
    }
}
