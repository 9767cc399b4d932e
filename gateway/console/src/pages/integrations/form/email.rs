//! The fields of the e-mail integration. `docs/sinks/email.md` describes their keys.

use model::integration::Direction;

use super::field::Kind::{Choice, Integer, LongText, Text, TextArea};
use super::field::{Field, Group, Sink};
use super::shared::{ANONYMOUS, BASIC, BASIC_LOGIN, CA, DELIVERY, RETRIES, TEMPLATES, authentication};

#[rustfmt::skip]
pub(super) const EMAIL: Sink = Sink {
    direction: Direction::Sink,
    label: "E-mail",
    summary: "Sends an e-mail for each message, or one for a burst of messages.",
    groups: &[
        Group::basic("Mail server", &[&[
            Field::new("host", "Host", Text).required("smtp.example"),
            Field::new("port", "Port", Integer).or("587").help("The default is 465 with TLS, and 25 without encryption."),
        ]]),
        Group::basic("E-mail", &[&[
            Field::new("sender", "Sender", LongText).required("Tidemark <alerts@plant.example>"),
            Field::new("recipients", "Recipients", LongText).required("ann@plant.example, bob@plant.example"),
            Field::new("subjectTemplate", "Subject", LongText)
                .help("It can have placeholders, as in ${table} is at $[voltage] V. The default is an alert's text, or the topic."),
            Field::new("bodyTemplate", "Text of a message", TextArea)
                .help("It can have placeholders. The default is an alert's text and start, or the row as JSON."),
            Field::new("digestSec", "Digest pause (s)", Integer).or("5")
                .help("Messages that follow each other within this time share an e-mail. With 0, each has its own."),
        ]]),
        Group::basic("Credentials and TLS", &[
            &[authentication(&[ANONYMOUS, BASIC]).or("anonymous")],
            BASIC_LOGIN,
            &[
                Field::new("security", "Encryption", Choice(&[
                    ("", "TLS on port 465, otherwise STARTTLS"), ("starttls", "STARTTLS"), ("tls", "TLS"), ("none", "None"),
                ])),
                CA,
            ],
        ]),
        RETRIES,
        DELIVERY,
        Group::advanced("Connection", &[&[
            Field::new("timeoutSec", "Timeout (s)", Integer).or("20").help("For connecting, and for each reply."),
        ]]),
        Group::advanced("Messages", &[TEMPLATES]),
    ],
};
