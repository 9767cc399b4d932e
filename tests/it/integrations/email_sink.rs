//! The e-mail sink, against aiosmtpd.

use model::Code;
use serde_json::{Value, json};

use super::{Fixture, RETRY_FOR_EVER};
use crate::support::brokers::Broker;
use crate::support::wait_for;

/// A running server, and the keys of a sink that logs in to it.
fn started(security: &str) -> (Broker, String) {
    let mut smtp = Broker::smtp(security);
    let mut keys = format!(
        "'host' = '127.0.0.1', 'port' = {}, 'security' = '{security}', 'sender' = 'Tidemark <db@plant.example>', \
         'recipients' = 'ann@plant.example, \"Ö, Bob\" <bob@plant.example>'",
        smtp.port()
    );
    if security != "none" {
        keys += &format!(
            ", 'credentials.type' = 'basic', 'credentials.username' = 'ann', 'credentials.password' = 'hush', \
             'credentials.caCert' = '{}'",
            smtp.write_certificates().ca
        );
    }
    smtp.start_again();
    (smtp, keys)
}

fn mails(smtp: &Broker) -> Vec<Value> {
    let text = std::fs::read_to_string(smtp.dir().join("mails.jsonl")).unwrap_or_default();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
async fn a_hundred_alarms_arrive_as_one_digest() {
    let (fixture, (smtp, keys)) = (Fixture::start().await, started("starttls"));
    fixture.run(&format!("CREATE INTEGRATION mail TYPE EMAIL FROM ALERTS CHECK WITH ({keys})")).await;
    fixture.run("CREATE ALERT hot ON d.m WHEN v > 50 NOTIFY mail").await;
    fixture.run("INSERT INTO d.t0 VALUES (NOW, 51, 'north')").await;
    fixture.await_count("mail", "processed", 1).await;
    for n in 0..100 {
        fixture.run(&format!("INSERT INTO d.n{n} USING d.m TAGS ({n}) VALUES (NOW, 60, 'north')")).await;
    }
    fixture.await_count("mail", "processed", 101).await;

    let [single, digest] = <[Value; 2]>::try_from(mails(&smtp)).unwrap();
    let text = "MAJOR: hot on d.t0: v > 50 (v = 51)";
    assert_eq!(single["subject"], text);
    let (rest, time) = single["lines"][0].as_str().unwrap().split_once("; began ").unwrap();
    assert!(time.ends_with('Z') && rest == text, "{single}");
    assert!(digest["subject"].as_str().unwrap().ends_with("(v = 60) (and 99 more)"), "{digest}");
    assert!((0..100).all(|n| digest["lines"].to_string().contains(&format!(" d.n{n}: "))), "{digest}");
}

#[tokio::test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
async fn a_row_arrives_as_text_with_each_kind_of_security() {
    let fixture = Fixture::start().await;
    let templates = "'subjectTemplate' = '${table} $[site]', 'bodyTemplate' = '$[site]', 'digestSec' = 0";
    for (n, security) in ["none", "starttls", "tls"].into_iter().enumerate() {
        let (smtp, keys) = started(security);
        let create = |keys: &str| {
            format!("CREATE INTEGRATION mail TYPE EMAIL FROM TOPIC readings CHECK WITH ({keys}, {templates})")
        };
        if security != "none" {
            let other_ca = Broker::smtp(security).write_certificates().ca;
            let (trusting, _) = keys.split_once("-----BEGIN").unwrap();
            for (keys, expected) in [
                (keys.replace("hush", "wrong"), "the login was refused with status 535"),
                (format!("{trusting}{other_ca}'"), "certificate"),
            ] {
                let error = fixture.error(&create(&keys)).await;
                assert!(
                    error.code() == Code::ConnectionCheck && error.message().contains(expected),
                    "{error}"
                );
            }
        }
        fixture.run(&create(&keys)).await;
        fixture
            .run(&format!(
                "INSERT INTO d.t0 VALUES (NOW + {n}s, 1, 'ö\\r\\nBcc: e@x.example\\r\\n.\\r\\nend')"
            ))
            .await;
        fixture.await_count("mail", "processed", 1).await;
        let expected = json!({
            "recipients": ["ann@plant.example", "bob@plant.example"],
            "headers": ["Content-Transfer-Encoding", "Content-Type", "Date", "From", "MIME-Version", "Message-ID", "Subject", "To"],
            "subject": "t0 ö  Bcc: e@x.example  .  end",
            "lines": ["ö", "Bcc: e@x.example", ".", "end"],
        });
        assert_eq!(mails(&smtp), [expected], "{security}");
        fixture.run("DROP INTEGRATION mail").await;
    }
}

#[tokio::test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
async fn only_a_permanent_refusal_makes_a_dead_letter() {
    let (mut fixture, (mut smtp, keys)) = (Fixture::start().await, started("none"));
    let keys = format!("{keys}, 'bodyTemplate' = '$[v]', 'digestSec' = 1, {RETRY_FOR_EVER}");
    fixture.run(&format!("CREATE INTEGRATION mail TYPE EMAIL FROM TOPIC readings WITH ({keys})")).await;
    let await_reason = async |fixture: &Fixture, text: &str| {
        wait_for(text, || async {
            fixture.shown::<String>("mail", "reason").await.is_some_and(|reason| reason.contains(text))
        })
        .await;
    };
    smtp.write("reply", "554 spam");
    fixture.write(0..1).await;
    await_reason(&fixture, "554").await;
    wait_for("a dead letter", || async {
        fixture.column::<String>("SHOW DEAD LETTERS FROM mail", "error").await.concat().contains("spam")
    })
    .await;

    // A busy server, an outage and a crash give nothing up.
    smtp.write("reply", "451 later");
    fixture.write(10..11).await;
    await_reason(&fixture, "451").await;
    smtp.kill();
    await_reason(&fixture, "refused").await;
    fixture.server.kill_and_restart_on_the_same_port();
    fixture.session = super::Session(crate::support::connect(&fixture.server).await);
    std::fs::remove_file(smtp.dir().join("reply")).unwrap();
    smtp.start_again();
    fixture.await_count("mail", "processed", 1).await;
    assert_eq!(Vec::from_iter(mails(&smtp).iter().map(|mail| &mail["lines"])), [&json!(["10"])]);
}
