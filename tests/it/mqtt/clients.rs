//! paho-mqtt, MQTT.js and the Mosquitto clients.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use super::Version::V5;
use super::secured::Secured;
use super::{Client, Login, Publish};
use crate::support::mosquitto::{mosquitto_pub, mosquitto_sub};
use crate::support::{ReservedPort, fetch, node_test, pytest_in_browser, pytest_with};

const ORIGIN: &str = "https://dashboard.example";
const ANONYMOUS: &str = "anonymous = true\nanonymous_sessions = true";

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn paho_over_each_transport() {
    let secured = Secured::start("", ORIGIN);
    pytest_with(&secured.server, "test_mqtt.py", &secured.variables());
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn paho_with_sessions() {
    let secured = Secured::start("", ORIGIN);
    pytest_with(&secured.server, "test_mqtt_sessions.py", &secured.variables());
}

#[test]
#[ignore = "real clients: needs Node.js; run tests/clients/run"]
fn mqtt_js_in_node() {
    node_test("test_mqtt_js.cjs", &Secured::start(ANONYMOUS, ORIGIN).variables());
}

#[test]
#[ignore = "real clients: needs Python, Node.js and Chromium; run tests/clients/run"]
fn mqtt_js_in_chromium() {
    let (page, modules) = (ReservedPort::new(), fetch(&["npm"]));
    let settings = "anonymous = true\nwss_client_certificates = false";
    let secured = Secured::start(settings, &format!("http://{}", page.address));
    let port = page.address.port().to_string();
    let mut variables = secured.variables();
    variables.extend([("TIDEMARK_TEST_ALLOWED_PORT", port.as_ref()), ("NODE_PATH", modules.as_os_str())]);
    pytest_in_browser(&secured.server, "test_mqtt_browser.py", &variables);
}

/// Runs a client with the words of `args`, and returns what it prints.
fn run(mut client: Command, args: &str, input: &str) -> String {
    client.args(args.split(' ')).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = client.spawn().unwrap();
    process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = process.wait_with_output().unwrap();
    assert!(output.status.success(), "{args}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
fn mosquitto_clients_keep_a_session_in_each_version() {
    let server = super::start_with(ANONYMOUS);
    let port = super::port(&server);
    let numbers =
        |prefix: &str| Vec::from_iter((0..1_000).map(|number| format!("{prefix}{number}\n"))).concat();
    for (version, qos) in [("mqttv31", 1), ("mqttv311", 2), ("mqttv5", 1)] {
        let session = format!("-V {version} -c -i {version} -q {qos} -W 60");
        run(mosquitto_sub(port), &format!("{session} -t {version} -E"), "");
        run(mosquitto_pub(port), &format!("-V {version} -q {qos} -t {version} -l"), &numbers(""));
        // It cannot connect without subscribing to something.
        let received = run(mosquitto_sub(port), &format!("{session} -t other -C 1000 -F %q:%p"), "");
        assert_eq!(received, numbers(&format!("{qos}:")), "{version}");
    }
}

#[test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
fn mosquitto_sub_joins_a_share_with_a_subscription_identifier() {
    let server = super::start_with(ANONYMOUS);
    let mut publisher = Client::connect(&server, V5, &Login::default());
    publisher.publish_with(&Publish { retain: true, ..Publish::new("ready", "yes") });
    let args = "-V mqttv5 -q 2 -t $share/workers/jobs/+ -t ready -D subscribe subscription-identifier 7";
    let mut member = mosquitto_sub(super::port(&server));
    member.args(args.split(' ')).args(["-W", "60", "-C", "2", "-F", "%t %q %S %p"]).stdout(Stdio::piped());
    let mut member = member.spawn().unwrap();
    let mut lines = BufReader::new(member.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "ready 1 7 yes");
    run(mosquitto_pub(super::port(&server)), "-V mqttv31 -q 2 -t jobs/1 -m run", "");
    assert_eq!(lines.next().unwrap(), "jobs/1 2 7 run");
    assert!(member.wait().unwrap().success());
}
