//! Scripts and configuration files as users save them, and the limits on their size.

use std::io::Write as _;
use std::process::{Output, Stdio};

use crate::support::{Server, connect, query, tidemark};

/// Stdout on success, stderr on failure.
fn outcome(output: Output) -> Result<String, String> {
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

fn run_file(server: &Server, script: &[u8], flags: &[&str]) -> Result<String, String> {
    let path = server.scratch().join("script.sql");
    std::fs::write(&path, script).unwrap();
    outcome(server.run("sql", &[&["-o", "csv", "-f", path.to_str().unwrap()], flags].concat()))
}

/// Also returns how many of the chunks the command accepted.
fn run_stdin<'a>(
    server: &Server,
    chunks: impl IntoIterator<Item = &'a [u8]>,
) -> (Result<String, String>, usize) {
    let mut command = tidemark();
    command.args(["sql", "-o", "csv", "-h", server.address()]);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let accepted = chunks.into_iter().take_while(move |chunk| stdin.write_all(chunk).is_ok()).count();
    (outcome(child.wait_with_output().unwrap()), accepted)
}

fn print_config(file: &[u8], flags: &[&str]) -> Result<String, String> {
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, file).unwrap();
    outcome(
        tidemark()
            .args(["serve", "--print-config", "--config"])
            .arg(config.path())
            .args(flags)
            .output()
            .unwrap(),
    )
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn scripts_run_however_they_were_saved() {
    let server = Server::start();
    for script in [
        "#!charset: UTF-8\nSELECT 1;\n".as_bytes(),
        &utf16("SELECT 1;\r\n"),
        b"-- check\rSELECT 1;\r",
        b"SELECT -- check\r# it's one\r1;\r\x1a",
        "\u{feff}SELECT\u{a0}1\u{202f};".as_bytes(),
    ] {
        assert_eq!(run_file(&server, script, &[]).as_deref(), Ok("1\r\n1\r\n"), "{script:?}");
        assert_eq!(run_stdin(&server, [script]).0.as_deref(), Ok("1\r\n1\r\n"), "{script:?}");
    }
    let error = run_file(&server, b"SELECT 1;\rSELECT\r )", &[]).unwrap_err();
    assert!(error.contains("line 3, column 2"), "{error}");
}

#[test]
fn a_legacy_encoding_is_refused_before_anything_runs() {
    let server = Server::start();
    let script = b"CREATE DATABASE d VGROUPS 1;\nSELECT 'K\xf6ln' c;";
    let error = run_file(&server, script, &[]).unwrap_err();
    assert!(error.contains("line 2, column 10") && error.contains("--encoding"), "{error}");
    assert!(run_file(&server, script, &["--encoding", "windows-1252"]).unwrap().ends_with("Köln\r\n"));
    // The flag is no remedy for a file with a byte order mark.
    let error = run_file(&server, b"\xef\xbb\xbfSELECT 'K\xf6ln' c;", &[]).unwrap_err();
    assert!(error.contains("line 1, column 10") && !error.contains("--encoding"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comment_in_an_insert_swallows_no_rows() {
    let server = Server::start();
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE TABLE d.t (ts TIMESTAMP, v INT)");
    let connection = connect(&server).await;
    let insert = "INSERT INTO d.t VALUES (now, 1 ) -- one\r(now + 1s , 2)";
    for blank in [" ", "\u{a0}"] {
        assert_eq!(connection.sql(&insert.replace(' ', blank)).await.unwrap().affected_rows(), 2);
    }
    let unclosed = connection.sql("INSERT INTO d.t VALUES (now, 1) /* (now + 1s, 2)").await.unwrap_err();
    assert_eq!(unclosed.code(), client::Code::InsertSyntax);
    assert_eq!(
        query(&connection, "SELECT 1 AS 温度\u{3000}値").await.len(),
        1,
        "an alias may hold such a blank"
    );
}

#[test]
fn an_overlong_statement_is_refused_without_reading_to_its_end() {
    let server = Server::start();
    let mebibyte = "😀".repeat(1 << 18);
    let script = [&b"\nSELECT '"[..]].into_iter().chain([mebibyte.as_bytes(); 80]);
    let (result, accepted) = run_stdin(&server, script);
    let error = result.unwrap_err();
    assert!(accepted < 70 && error.contains("67108864 bytes") && error.contains("stdin, line 2"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_about_a_long_value_keeps_its_reason_and_place() {
    let server = Server::start();
    let connection = connect(&server).await;
    query(&connection, "CREATE DATABASE d VGROUPS 1").await;
    query(&connection, "USE d").await;
    let line = format!("m v={}", "x".repeat(100_000));
    let error = connection.write_lines(&line, client::TimeUnit::Second).await.unwrap_err().to_string();
    assert!(
        error.len() < 400 && error.contains("is not a valid field value; at line 1, column 5"),
        "{error}"
    );
}

#[test]
fn log_level_warning_shows_an_offline_vgroup() {
    let mut server = Server::start();
    server.sql("CREATE DATABASE d VGROUPS 1");
    assert!(server.terminate().success());
    std::fs::remove_dir_all(server.data_dir().join("vnode/2")).unwrap();
    let config = server.scratch().join("tidemark.toml");
    std::fs::write(&config, "log = \"warning\"\n").unwrap();
    let mut command = tidemark();
    command
        .args(["serve", "--grpc", "127.0.0.1:0", "--config"])
        .arg(config)
        .arg("--data-dir")
        .arg(server.data_dir());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let ready = std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut [0; 5]);
    child.kill().unwrap();
    let log = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
    assert!(ready.is_ok() && log.contains("vgroup is offline") && !log.contains("INFO"), "{log}");
}

#[test]
fn printed_configuration_can_be_read_again() {
    let path = "/Ko\u{308}ln/a\"b'\\c\n\u{1}\u{7f}\u{200b}";
    let printed = print_config(b"", &["--data-dir", path]).unwrap();
    let again = print_config(printed.as_bytes(), &[]).unwrap();
    let table = |text: &str| text.parse::<toml::Table>().unwrap();
    assert_eq!(table(&again), table(&printed));
    assert_eq!(table(&again)["data_dir"].as_str(), Some(path));
}

#[test]
fn configuration_is_read_however_it_was_saved() {
    let clean = "# mine\nlog = \"debug\"\n";
    let expected = print_config(clean.as_bytes(), &[]).unwrap();
    for saved in [utf16(clean), clean.replace('\n', "\r").into(), format!("\u{feff}{clean}").into()] {
        assert_eq!(print_config(&saved, &[]).unwrap(), expected);
    }
    for (file, cause) in
        [("log = “debug”", "U+201C"), ("log = 'loud'", "`loud`"), (&"#".repeat(2 << 20), "1048576 bytes")]
    {
        let error = print_config(file.as_bytes(), &[]).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}
