//! The statements of the MQTT catalog, and what they let clients do.

use model::{Code, Result};

use super::{Fixture, PASSWORD};
use crate::{MqttClient, MqttLogin};

const NOBODY: MqttLogin<'static> =
    MqttLogin { certificate_cn: None, user: None, password: None, allow_anonymous: false, peer: None };

fn login<'a>(user: &'a str, password: &'a str) -> MqttLogin<'a> {
    MqttLogin { user: Some(user), password: Some(password.as_bytes()), ..NOBODY }
}

async fn identity(f: &Fixture, login: MqttLogin<'_>) -> Result<String, Code> {
    Ok(match f.services.mqtt.log_in(login).await.map_err(|error| error.code())? {
        MqttClient::Device(device) => format!("device {}", device.name),
        MqttClient::User(session) => format!("user {}", session.user),
        MqttClient::Anonymous => "anonymous".into(),
    })
}

/// Whether the client may publish to `topic`, and whether it may subscribe to it.
fn access(f: &Fixture, client: &MqttClient, topic: &str) -> (bool, bool) {
    let subscribes = f.services.mqtt.may_subscribe(client, &topic.parse().unwrap());
    (f.services.mqtt.may_publish(client, topic).is_ok(), subscribes.is_ok())
}

#[tokio::test]
async fn credentials_are_tried_in_order_and_wrong_ones_are_never_anonymous() {
    let f = Fixture::new().await;
    f.sql("CREATE MQTT DEVICE 'A' TOKEN 'ta' INTO s").await;
    let generated = f.sql("CREATE MQTT DEVICE b INTO s").await.remove(0);
    let api_token = f.sql("CREATE TOKEN k FROM USER u").await.remove(0);
    let open = |login| MqttLogin { allow_anonymous: true, ..login };
    let cases = [
        (MqttLogin { certificate_cn: Some("b"), ..login("ta", "") }, Ok("device b")),
        (MqttLogin { certificate_cn: Some("other"), ..login("ta", "") }, Ok("device A")),
        (login(&generated, ""), Ok("device b")),
        (login("u", PASSWORD), Ok("user u")),
        (login("", &api_token), Ok("user u")),
        (open(NOBODY), Ok("anonymous")),
        (MqttLogin { certificate_cn: Some("u"), ..NOBODY }, Err(Code::MqttDenied)),
        (open(login("A", "")), Err(Code::AuthFailure)),
        (open(login("ta", "x")), Err(Code::AuthFailure)),
        (open(login("u", "x")), Err(Code::AuthFailure)),
        (open(login("other", &api_token)), Err(Code::AuthFailure)),
        (open(MqttLogin { password: Some(&[0xFF]), ..NOBODY }), Err(Code::AuthFailure)),
    ];
    let outcomes = futures::future::join_all(cases.iter().map(|(login, _)| identity(&f, *login))).await;
    assert_eq!(outcomes, cases.map(|(_, expected)| expected.map(str::to_owned)));
}

#[tokio::test]
async fn one_user_opens_ten_thousand_connections_at_once() {
    let f = Fixture::new().await;
    let from = |port| MqttLogin { peer: Some(([127, 0, 0, 1], port).into()), ..login("u", PASSWORD) };
    let clients =
        futures::future::try_join_all((1..=10_000).map(|port| f.services.mqtt.log_in(from(port)))).await;
    assert!(clients.unwrap().iter().all(|client| f.services.mqtt.check_client(client).is_ok()));
}

#[tokio::test]
async fn grants_and_drops_act_on_connected_clients() {
    let f = Fixture::new().await;
    f.sql("CREATE MQTT DEVICE a TOKEN 'ta' INTO s").await;
    let connect = async |login| f.services.mqtt.log_in(login).await.unwrap();
    let (device, user) = (connect(login("ta", "")).await, connect(login("u", PASSWORD)).await);
    for unrestricted in [MqttClient::User(f.root.clone()), MqttClient::Anonymous] {
        assert_eq!(access(&f, &unrestricted, "x/1"), (true, true));
        assert_eq!(access(&f, &unrestricted, "v2/t"), (false, false));
    }
    assert!(!access(&f, &MqttClient::Anonymous, "$share/g/t").1);
    assert_eq!(access(&f, &device, "v1/devices/me/telemetry"), (true, true));
    assert_eq!([access(&f, &device, "x/1"), access(&f, &user, "x/1")], [(false, false); 2]);
    assert_eq!([access(&f, &device, "$SYS/x"), access(&f, &user, "$SYS/x")], [(true, false); 2]);

    f.sql("GRANT MQTT PUBLISH 'x/+' TO a").await;
    f.sql("GRANT MQTT SUBSCRIBE '#' TO u").await;
    assert_eq!([access(&f, &device, "x/1"), access(&f, &user, "x/1")], [(true, false), (false, true)]);
    assert!(!access(&f, &user, "v1/devices/me/attributes").1 && !access(&f, &user, "$share/g/t").1);
    f.sql("REVOKE MQTT PUBLISH 'x/+' FROM a").await;
    assert_eq!(access(&f, &device, "x/1"), (false, false));

    let token = f.sql("ALTER MQTT DEVICE a TOKEN").await.remove(0);
    f.sql("ALTER USER u ENABLE 0").await;
    let renewed = connect(login(&token, "")).await;
    f.services.mqtt.check_client(&renewed).unwrap();
    f.sql("DROP MQTT DEVICE a").await;
    f.sql("CREATE MQTT DEVICE a INTO s").await;
    for (client, topic) in [(&device, "v2/t"), (&renewed, "v2/t"), (&user, "x/1")] {
        assert_eq!(f.services.mqtt.check_client(client).unwrap_err().code(), Code::MqttDenied);
        assert_eq!(access(&f, client, topic), (false, false));
    }
}

#[tokio::test]
async fn invalid_definitions_save_nothing() {
    let f = Fixture::new().await;
    f.sql("CREATE MQTT DEVICE u INTO s TAGS (k = 7, site = 'north')").await;
    assert_eq!(f.sql("CREATE MQTT DEVICE IF NOT EXISTS u INTO s").await, [""; 0]);
    for (sql, code) in [
        ("CREATE MQTT DEVICE u INTO s", Code::MqttExists),
        ("CREATE MQTT DEVICE a INTO missing.s", Code::DatabaseNotExist),
        ("CREATE MQTT DEVICE a INTO _mqtt.messages", Code::MqttDefinition),
        ("CREATE MQTT DEVICE s INTO other", Code::MqttDefinition),
        ("CREATE MQTT DEVICE a INTO a", Code::MqttDefinition),
        ("CREATE MQTT DEVICE a INTO s TAGS (v = 1)", Code::MqttDefinition),
        ("CREATE MQTT DEVICE a INTO other TAGS (ts = 1)", Code::MqttDefinition),
        ("CREATE MQTT MAPPING m FOR 'v2/t' INTO s TABLE 't' COLUMNS (v = 1)", Code::MqttDefinition),
        ("CREATE MQTT MAPPING m FOR 'a' INTO s TABLE 's' COLUMNS (v = 1)", Code::MqttDefinition),
        ("CREATE MQTT MAPPING m FOR 'a' INTO s TABLE 't' COLUMNS (k = 1)", Code::MqttDefinition),
        ("CREATE MQTT MAPPING m FOR 'a' INTO s TABLE 't' COLUMNS (ts = '$[t]')", Code::MqttDefinition),
        (
            "CREATE MQTT MAPPING m FOR 'a' INTO s TABLE '$[v]' COLUMNS (v = 1) FORMAT CSV",
            Code::MqttDefinition,
        ),
        (
            "CREATE MQTT MAPPING m FOR 'a' INTO s TABLE 't' COLUMNS (v = '$[0]') FORMAT TEXT",
            Code::MqttDefinition,
        ),
        ("GRANT MQTT PUBLISH 'a' TO u", Code::MqttDefinition),
        ("GRANT MQTT PUBLISH 'a' TO other", Code::MqttNotExist),
        ("GRANT MQTT PUBLISH 'a' TO USER other", Code::UserNotExist),
        ("DROP MQTT MAPPING m", Code::MqttNotExist),
    ] {
        assert_eq!(f.try_sql(&f.root, sql).await.unwrap_err().code(), code, "{sql}");
    }
    f.try_sql(&f.root, "CREATE MQTT DEVICE a INTO s TAGS (k = 'seven')").await.unwrap_err();
    assert_eq!(f.sql("SHOW MQTT DEVICES").await, ["u"]);
    assert_eq!([f.sql("SHOW MQTT MAPPINGS").await, f.sql("SHOW MQTT GRANTS").await], [[""; 0]; 2]);
}
