use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::path::Path;
use object_store::{ClientOptions, PutPayload};
use tokio::time::Instant;

use super::*;
use crate::settings::client_over;

const TIMEOUT: Duration = Duration::from_mins(4);

pub(crate) fn options(variables: &[(&str, &str)]) -> S3Options {
    let base = [
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
    ];
    let variables = base.iter().chain(variables).map(|&(name, value)| (name.to_owned(), value.to_owned()));
    S3Options { variables: variables.collect(), ..S3Options::default() }
}

#[test]
fn bad_settings_are_refused_before_any_request() {
    for (name, value, expected) in [
        ("AWS_ACCESS_KEY_ID", "", "NoCredentials"),
        ("AWS_SECRET_ACCESS_KEY", "", "NoCredentials"),
        ("AWS_SESSION_TOKEN", "a\nb", "AWS_SESSION_TOKEN contains"),
        ("AWS_REGION", "eu central", "malformed S3 region"),
        ("AWS_ENDPOINT_URL", "127.0.0.1:1", "malformed S3 endpoint"),
        ("AWS_ENDPOINT_URL_S3", "http://user:secret@127.0.0.1:1", "malformed S3 endpoint"),
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "perhaps", "perhaps"),
        ("AWS_CA_BUNDLE", "missing.pem", "cannot use AWS_CA_BUNDLE"),
        ("AWS_CA_BUNDLE", "Cargo.toml", "no valid certificate"),
    ] {
        let error = client("b", &options(&[(name, value)]), TIMEOUT).err().unwrap();
        assert!(format!("{error:?}").contains(expected), "{name}: {error:?}");
    }
}

#[test]
fn surrounding_whitespace_and_unknown_variables_are_ignored() {
    let options = options(&[("AWS_ACCESS_KEY_ID", "test\r"), ("AWS_PAGER", "less -R"), ("AWS_REGION", "")]);
    assert_eq!(client("b", &options, TIMEOUT).unwrap().store().to_string(), "AmazonS3(b)");
}

/// A store without a network. It answers with the status that `script` gives for a request and the time, or not at all.
#[derive(Clone, Debug)]
struct Scripted {
    script: fn(&str, Duration) -> Option<u16>,
    began: Instant,
    /// The method and path of each request, and `checksum` after an upload that has one.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Scripted {
    fn start(script: fn(&str, Duration) -> Option<u16>) -> (Self, Client) {
        let store = Self { script, began: Instant::now(), requests: Arc::default() };
        (store.clone(), client_over(Arc::new(store), "b", &options(&[]), TIMEOUT).unwrap())
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.requests.lock().unwrap())
    }
}

impl HttpConnector for Scripted {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Scripted {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let has_checksum =
            request.method() == "PUT" && request.headers().contains_key("x-amz-checksum-sha256");
        let line = format!(
            "{} {}{}",
            request.method(),
            request.uri().path(),
            if has_checksum { " checksum" } else { "" }
        );
        let status = (self.script)(&line, self.began.elapsed());
        self.requests.lock().unwrap().push(line);
        let refused = || HttpError::new(HttpErrorKind::Connect, std::io::Error::other("refused"));
        let response = http::Response::builder().status(status.ok_or_else(refused)?).header("etag", "1");
        Ok(response.body(String::new().into()).unwrap())
    }
}

async fn write(client: &Client, name: &str) -> object_store::Result<()> {
    client.write(&Path::from(name), PutPayload::from_static(b"x")).await
}

#[tokio::test(start_paused = true)]
async fn an_upload_has_a_checksum_unless_the_store_refuses_it() {
    let (store, client) = Scripted::start(|line, _| Some(if line.ends_with("checksum") { 200 } else { 400 }));
    write(&client, "1").await.unwrap();
    assert_eq!(store.take(), ["PUT /b/1 checksum"]);

    let (store, client) = Scripted::start(|line, _| Some(if line.ends_with("checksum") { 400 } else { 200 }));
    write(&client, "1").await.unwrap();
    write(&client, "2").await.unwrap();
    assert_eq!(store.take(), ["PUT /b/1 checksum", "PUT /b/1", "PUT /b/2"]);
}

#[tokio::test(start_paused = true)]
async fn a_busy_or_lost_store_is_tried_for_minutes_and_an_unknown_one_is_not() {
    let (_, client) = Scripted::start(|_, time| match time.as_secs() {
        0..100 => Some(503),
        100..200 => None,
        _ => Some(200),
    });
    write(&client, "1").await.unwrap();

    let (_, client) = Scripted::start(|_, _| Some(503));
    assert!(write(&client, "1").await.unwrap_err().to_string().contains("503"));

    let (store, client) = Scripted::start(|_, _| None);
    write(&client, "1").await.unwrap_err();
    assert!(store.began.elapsed() < TIMEOUT / 10);
}

#[tokio::test(start_paused = true)]
async fn objects_are_deleted_singly_if_the_store_cannot_delete_many() {
    let scripts: [fn(&str, Duration) -> Option<u16>; 2] =
        [|line, _| Some(if line.starts_with("POST") { 501 } else { 204 }), |_, _| Some(404)];
    for script in scripts {
        let (store, client) = Scripted::start(script);
        client.remove(vec!["1".into(), "2".into()]).await.unwrap();
        let mut requests = store.take();
        requests.dedup();
        assert_eq!(requests, ["POST /b", "DELETE /b/1", "DELETE /b/2"]);
        client.remove(vec!["3".into()]).await.unwrap();
        assert_eq!(store.take(), ["DELETE /b/3"]);
    }
    let (_, client) = Scripted::start(|_, _| Some(403));
    assert!(client.remove(vec!["1".into()]).await.unwrap_err().to_string().contains("403"));
}
