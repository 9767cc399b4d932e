//! A Mosquitto broker at a site, which bridges to Tidemark.

use super::Version::V5;
use super::{Client, LISTEN, Login, Publish, Received, metric};
use crate::support::mosquitto::Mosquitto;
use crate::support::{ReservedPort, Server};

/// The size of the definitions that zigbee2mqtt retains.
const LARGE_BYTES: usize = 228_000;

fn retained(topic: &str, payload: impl AsRef<[u8]>) -> Publish {
    Publish { retain: true, ..Publish::new(topic, payload) }
}

fn subscriber(address: &str, filters: &[&str]) -> Client {
    let mut client = Client::try_connect(address, V5, &Login::root()).unwrap();
    filters.iter().for_each(|filter| assert_eq!(client.subscribe(filter, 1), 1));
    client
}

fn expect(client: &mut Client, topic: &str) -> Received {
    let received = client.receive();
    assert_eq!(received.topic, topic);
    received
}

/// Apart from the version and a shorter pause before it reconnects, the bridge has its default settings.
fn bridge(version: &str) {
    let port = ReservedPort::new();
    let address = port.address.to_string();
    let mut server = Server::start_with(&["--mqtt", &address]);
    server.sql(
        "CREATE DATABASE db; CREATE MQTT DEVICE 'site' TOKEN 'token-of-site' INTO db.st;
         GRANT MQTT PUBLISH 'site/#' TO DEVICE site; GRANT MQTT SUBSCRIBE 'site/#' TO DEVICE site",
    );
    let large = Vec::from_iter((0..251_u8).cycle().take(LARGE_BYTES));
    let mut at_hub = subscriber(&address, &["site/up/#", "site/both/#"]);
    let mut from_hub = subscriber(&address, &[]);
    assert_eq!(from_hub.publish_with(&retained("site/down/large", &large)), Some(0));

    let mut broker = Mosquitto::stopped();
    broker.configure(&format!(
        "connection hub\naddress {address}\nremote_username token-of-site\n\
         bridge_protocol_version {version}\nrestart_timeout 1\n\
         topic site/up/# out 1\ntopic site/both/# both 2\ntopic site/down/# in 1"
    ));
    broker.start_again();
    let site = format!("127.0.0.1:{}", broker.port());
    let mut at_site = subscriber(&site, &["site/both/#", "site/down/#"]);
    let mut from_site = subscriber(&site, &[]);
    // The bridge subscribes to this one last.
    assert!(expect(&mut at_site, "site/down/large").payload == large);

    // A message over `max_packet_bytes` does not block those behind it.
    from_site.publish_with(&retained("site/up/large", &large));
    from_site.publish("site/up/oversized", vec![0; 2 << 20]);
    from_site.publish("site/up/behind", "");
    assert!(expect(&mut at_hub, "site/up/large").payload == large);
    expect(&mut at_hub, "site/up/behind");
    let kept = subscriber(&address, &["site/up/large"]).receive();
    assert!(kept.retain && kept.payload == large);

    // An echo would arrive before the next message.
    for (turn, topic) in ["site/both/1", "site/both/2", "site/both/3", "site/both/4"].into_iter().enumerate()
    {
        let publisher = if turn % 2 == 0 { &mut from_site } else { &mut from_hub };
        publisher.publish(topic, "");
        expect(&mut at_hub, topic);
        expect(&mut at_site, topic);
    }
    // The bridge has published its state under `$SYS`, and never lost its connection.
    assert_eq!(metric(&server, "mqtt_ignored_messages_total"), 1.0, "{}", broker.log());

    // Each side keeps its messages while the other is away. Those in Tidemark survive a crash.
    server.kill();
    from_site.publish_with(&retained("site/up/queued", "up"));
    // The bridge does not find the server on this port.
    server.reconfigure(&LISTEN, None);
    server.start_again();
    assert_eq!(subscriber(server.mqtt_address(), &[]).publish("site/down/queued", "down"), Some(0));
    server.kill();
    server.reconfigure(&["--mqtt", &address], None);
    server.start_again();
    assert_eq!(subscriber(&address, &["site/up/queued"]).receive().text(), "up");
    subscriber(&address, &[]).publish_with(&retained("site/down/last", "last"));
    // A crash can repeat messages.
    let topics = std::iter::repeat_with(|| at_site.receive().topic);
    let topics = Vec::from_iter(topics.take_while(|topic| topic != "site/down/last"));
    // With MQTT 5, Mosquitto 2.0 sends no session expiry interval, so its session ends with the connection.
    let has_session = version != "mqttv50";
    assert_eq!(topics.iter().any(|topic| topic == "site/down/queued"), has_session, "{topics:?}");
}

#[test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
fn with_mqtt_3_1() {
    bridge("mqttv31");
}

#[test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
fn with_mqtt_3_1_1() {
    bridge("mqttv311");
}

#[test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
fn with_mqtt_5() {
    bridge("mqttv50");
}
