//! A scripted mail server.

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

/// Answers until QUIT, STARTTLS or the end, and returns what the client has sent. Lines that start with `refused` get 550,
/// and so does the recipient `unknown`. The recipient `later` gets 450, and the sender `stranger` 530.
pub(crate) async fn converse(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    has_starttls: bool,
    refused: &str,
) -> String {
    let (mut stream, mut transcript, mut is_data) = (BufReader::new(stream), String::new(), false);
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await.unwrap_or(0) == 0 {
            return transcript;
        }
        transcript.push_str(&line);
        is_data &= line != ".\r\n";
        let reply = match line.get(..4).unwrap_or_default() {
            _ if is_data => continue,
            command if command == refused => format!("550 no {line}"),
            "RCPT" if line.contains("<unknown@") => "550 unknown\r\n".into(),
            "RCPT" if line.contains("<later@") => "450 later\r\n".into(),
            "MAIL" if line.contains("<stranger@") => "530 log in\r\n".into(),
            "EHLO" if has_starttls => "250-test\r\n250 STARTTLS\r\n".into(),
            "EHLO" => "250-test\r\n250 AUTH PLAIN\r\n".into(),
            "DATA" => "354 go\r\n".into(),
            "AUTH" => "235 ok\r\n".into(),
            "STAR" => "220 go\r\n".into(),
            _ => "250 ok\r\n".into(),
        };
        is_data = line == "DATA\r\n";
        stream.write_all(reply.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        if line == "QUIT\r\n" || line == "STARTTLS\r\n" {
            return transcript;
        }
    }
}

pub(crate) async fn serve_plain(listener: &TcpListener, refused: &str) -> String {
    let mut stream = listener.accept().await.unwrap().0;
    stream.write_all(b"220 test\r\n").await.unwrap();
    converse(stream, false, refused).await
}
