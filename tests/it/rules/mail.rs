//! An SMTP server on loopback that accepts every e-mail.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::support::ReservedPort;

#[derive(Clone, Debug, Default)]
pub(super) struct Mail {
    pub sender: String,
    pub subject: String,
}

pub(super) struct MailServer {
    port: ReservedPort,
    mails: Arc<Mutex<Vec<Mail>>>,
}

impl MailServer {
    /// It refuses connections until [`Self::open`].
    pub(super) fn closed() -> Self {
        Self { port: ReservedPort::new(), mails: Arc::default() }
    }

    /// Serves until the test's runtime ends.
    pub(super) async fn open(&self) {
        let listener = TcpListener::bind(self.port.address).await.unwrap();
        let mails = Arc::clone(&self.mails);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&mails)));
            }
        });
    }

    /// The lines of `[executor]` that send e-mails here.
    pub(super) fn settings(&self, sender: &str) -> String {
        let (host, port) = (self.port.address.ip(), self.port.address.port());
        format!("smtp.host = '{host}'\nsmtp.port = {port}\nsmtp.from = '{sender}'")
    }

    pub(super) fn mails(&self) -> Vec<Mail> {
        self.mails.lock().clone()
    }
}

async fn serve(mut stream: TcpStream, mails: Arc<Mutex<Vec<Mail>>>) -> Option<()> {
    let (reader, mut writer) = stream.split();
    let (mut lines, mut mail, mut is_data) = (BufReader::new(reader).lines(), Mail::default(), false);
    writer.write_all(b"220 test\r\n").await.ok()?;
    loop {
        let line = lines.next_line().await.ok()??;
        if let Some(sender) = line.strip_prefix("MAIL FROM:") {
            mail.sender = sender.to_owned();
        } else if let Some(subject) = line.strip_prefix("Subject: ") {
            mail.subject = subject.to_owned();
        }
        if line == "." {
            mails.lock().push(std::mem::take(&mut mail));
        } else if is_data {
            continue;
        }
        is_data = line == "DATA";
        let reply = if is_data { "354 go\r\n" } else { "250 ok\r\n" };
        writer.write_all(reply.as_bytes()).await.ok()?;
    }
}

/// A script that makes an e-mail. `subject` is a JavaScript expression.
pub(super) fn compose(subject: &str) -> String {
    format!(
        "return {{msg: {{to: 'ops@example.com', subject: {subject}, body: 'b'}}, msgType: 'SEND_EMAIL'}};"
    )
}
