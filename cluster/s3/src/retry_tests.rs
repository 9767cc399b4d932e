//! The retry policy on paused time, through the library and over a store without a network.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStoreExt as _, PutPayload};
use tokio::time::{Instant, sleep};

use crate::settings::client_over;
use crate::tests::options;
use crate::{Client, Objects as _, is_outage};

const TIMEOUT: Duration = Duration::from_secs(30);
const NEVER: u64 = 1_000_000;
const OBJECT_BYTES: usize = 1_000;
const FRAME_BYTES: usize = 10;
const LISTING: &str = "<ListBucketResult><Contents><Key>x</Key><Size>3</Size>\
    <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";

/// Times are in seconds.
#[derive(Clone, Copy, Debug)]
enum Reply {
    After(u64),
    Refuse(u16, &'static str),
    /// Each frame of the body takes this long.
    Trickle(u64),
    /// The connection breaks after so many frames.
    Cut(usize),
    /// The body stops after so many frames.
    Stall(usize),
}

const OK: Reply = Reply::After(0);

#[derive(Clone, Debug)]
struct Mock {
    /// Gets the number of the request, from 0, and the time.
    script: fn(usize, u64) -> Reply,
    began: Instant,
    /// The time and the first byte of each request.
    requests: Arc<Mutex<Vec<(u64, usize)>>>,
}

impl Mock {
    fn start(script: fn(usize, u64) -> Reply) -> (Self, Client) {
        let mock = Self { script, began: Instant::now(), requests: Arc::default() };
        (mock.clone(), client_over(Arc::new(mock), "b", &options(&[]), TIMEOUT).unwrap())
    }

    fn now(&self) -> u64 {
        self.began.elapsed().as_secs()
    }

    fn requests(&self) -> Vec<(u64, usize)> {
        self.requests.lock().unwrap().clone()
    }
}

impl HttpConnector for Mock {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Mock {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let range = request.headers().get("range").map_or(0..0, |range| {
            let (first, last) = range.to_str().unwrap()["bytes=".len()..].split_once('-').unwrap();
            first.parse::<usize>().unwrap()..last.parse::<usize>().unwrap() + 1
        });
        let reply = (self.script)(self.requests().len(), self.now());
        self.requests.lock().unwrap().push((self.now(), range.start));
        let head = http::Response::builder();
        match reply {
            Reply::After(seconds) => sleep(Duration::from_secs(seconds)).await,
            Reply::Refuse(status, code) => {
                let body = format!("<Error><Code>{code}</Code><Message>No.</Message>echo</Error>");
                return Ok(head.status(status).body(body.into()).unwrap());
            }
            _ => {}
        }
        if request.uri().query().is_some() {
            return Ok(head.body(body(LISTING.as_bytes(), reply)).unwrap());
        }
        let mut head = head.header("etag", "1").header("content-length", range.len());
        if !range.is_empty() {
            let content_range = format!("bytes {}-{}/{OBJECT_BYTES}", range.start, range.end - 1);
            head = head.status(206).header("content-range", content_range);
        }
        Ok(head.body(body(&content(range), reply)).unwrap())
    }
}

fn content(range: Range<usize>) -> Vec<u8> {
    range.map(|at| u8::try_from(at % 251).unwrap()).collect()
}

fn body(bytes: &[u8], reply: Reply) -> HttpResponseBody {
    let frames = Vec::from_iter(bytes.chunks(FRAME_BYTES).map(<[u8]>::to_vec).enumerate());
    HttpResponseBody::new(StreamBody::new(stream::iter(frames).then(move |(number, bytes)| async move {
        match reply {
            Reply::Trickle(seconds) => sleep(Duration::from_secs(seconds)).await,
            Reply::Stall(frames) if number == frames => sleep(Duration::from_secs(NEVER)).await,
            Reply::Cut(frames) if number == frames => {
                return Err(HttpError::new(HttpErrorKind::Interrupted, std::io::Error::other("cut")));
            }
            _ => {}
        }
        let mut whole = HttpResponseBody::from(bytes);
        whole.frame().await.unwrap()
    })))
}

async fn read(client: &Client) -> object_store::Result<()> {
    let bytes = client.store().get_range(&Path::from("x"), 100..900).await?;
    assert_eq!(bytes.to_vec(), content(100..900));
    Ok(())
}

async fn write(client: &Client, mib: usize) -> object_store::Result<()> {
    client.store().put(&Path::from("x"), PutPayload::from(vec![0_u8; mib << 20])).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn throttling_is_waited_out() {
    let (mock, client) = Mock::start(|_, time| if time < 25 { Reply::Refuse(503, "SlowDown") } else { OK });
    read(&client).await.unwrap();
    assert!(mock.requests().len() < 20, "{:?}", mock.requests());
}

#[tokio::test(start_paused = true)]
async fn a_stalled_request_is_repeated_after_two_seconds_and_then_four() {
    let (mock, client) = Mock::start(|number, _| [Reply::After(NEVER), Reply::Stall(0), OK][number]);
    read(&client).await.unwrap();
    assert_eq!(mock.requests(), [(0, 100), (2, 100), (6, 100)]);
}

#[tokio::test(start_paused = true)]
async fn a_download_resumes_where_it_broke_off_for_as_long_as_it_advances() {
    let (mock, client) =
        Mock::start(|number, _| if number.is_multiple_of(2) { Reply::Cut(2) } else { Reply::Stall(2) });
    read(&client).await.unwrap();
    let starts = Vec::from_iter(mock.requests().into_iter().map(|(_, start)| start));
    assert_eq!(starts, Vec::from_iter((100..900).step_by(2 * FRAME_BYTES)));
    assert!(mock.now() > TIMEOUT.as_secs());
}

#[tokio::test(start_paused = true)]
async fn a_slow_store_or_link_is_not_broken() {
    let (mock, client) = Mock::start(|_, _| Reply::After(28));
    read(&client).await.unwrap();
    assert_eq!(mock.now(), 28);

    let (mock, client) = Mock::start(|_, _| Reply::Trickle(1));
    read(&client).await.unwrap();
    assert_eq!((mock.requests().len(), mock.now()), (1, 80));

    // Once the pace of uploads is known, none is sent twice.
    let (mock, client) = Mock::start(|_, _| Reply::After(50));
    write(&client, 2).await.unwrap();
    let before = mock.requests().len();
    write(&client, 2).await.unwrap();
    assert_eq!(mock.requests().len(), before + 1);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_upload_is_repeated_by_the_pace_of_the_previous_one() {
    let (mock, client) = Mock::start(|number, _| [Reply::After(1), Reply::After(NEVER), OK][number]);
    write(&client, 1).await.unwrap();
    write(&client, 1).await.unwrap();
    assert_eq!(mock.requests(), [(0, 0), (1, 0), (7, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_listing_that_is_cut_or_stalls_is_repeated() {
    let (_, client) = Mock::start(|number, _| [Reply::Cut(3), Reply::Stall(3), OK][number]);
    assert_eq!(client.store().list(None).try_collect::<Vec<_>>().await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_outage_ends_a_request_at_the_timeout_with_its_cause() {
    async fn check(script: fn(usize, u64) -> Reply, cause: &str) {
        let (mock, client) = Mock::start(script);
        let error = read(&client).await.unwrap_err();
        assert!(is_outage(&error) && error.to_string().ends_with(cause), "{error}");
        assert_eq!(mock.now(), TIMEOUT.as_secs());
    }
    check(|_, _| Reply::Refuse(503, "SlowDown"), "<Code>SlowDown</Code><Message>No.</Message>").await;
    check(|_, _| Reply::After(NEVER), "no answer").await;
    check(|_, _| Reply::Cut(0), "cut").await;
    check(|number, _| if number == 0 { Reply::Cut(1) } else { Reply::Stall(0) }, "no answer").await;

    // The time that an upload has for sending is not spent on refusals.
    let (mock, client) = Mock::start(|_, _| Reply::Refuse(503, "SlowDown"));
    assert!(is_outage(&write(&client, 2).await.unwrap_err()));
    assert!(mock.now() < 35);
}

#[tokio::test(start_paused = true)]
async fn only_errors_that_can_pass_are_repeated() {
    let (_, client) = Mock::start(|number, _| {
        [Reply::Refuse(400, "RequestTimeout"), Reply::Refuse(400, "BadDigest"), OK][number]
    });
    write(&client, 0).await.unwrap();

    async fn attempts(script: fn(usize, u64) -> Reply) -> usize {
        let (mock, client) = Mock::start(script);
        assert!(!is_outage(&write(&client, 0).await.unwrap_err()));
        mock.requests().len()
    }
    assert_eq!(attempts(|_, _| Reply::Refuse(400, "BadDigest")).await, 5);
    assert_eq!(attempts(|_, _| Reply::Refuse(400, "InvalidRequest")).await, 1);
    assert_eq!(attempts(|_, _| Reply::Refuse(403, "AccessDenied")).await, 1);
    assert_eq!(attempts(|_, _| Reply::Refuse(501, "NotImplemented")).await, 1);
}
