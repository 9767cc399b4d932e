use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use store::cold::{ListedObject, ObjectName};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::marker::{MarkerSource, marker_key};
use super::*;

const NAME: ObjectName = ObjectName { store: 7, number: 9 };
const SECRETS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "id-hunter"),
    ("AWS_SECRET_ACCESS_KEY", "key-hunter"),
    ("AWS_SESSION_TOKEN", "token/hunter"),
];

fn open(url: &str, endpoint: &str, variables: &[(&str, &str)], timeout_ms: u64) -> Tiering {
    let variables = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    let settings = TierSettings { timeout_ms, ..TierSettings::default() };
    Tiering::open(StoreAddress::parse(url, endpoint).unwrap(), variables, false, settings).unwrap()
}

/// A leader that writes the marker once.
struct Leader {
    store: Arc<dyn ColdStore>,
    has_written: AtomicBool,
}

impl MarkerSource for Leader {
    fn request_marker(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if self.has_written.swap(true, Ordering::Relaxed) {
                return Ok(());
            }
            self.store.put(&marker_key(NAME.store), Bytes::new()).await
        })
    }
}

#[tokio::test]
async fn an_unmounted_directory_is_unavailable_and_gets_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let (root, away, key) = (dir.path().join("cold"), dir.path().join("away"), NAME.key(0));
    let inner = open(root.to_str().unwrap(), "", &[], 60_000).store;
    assert_eq!(inner.put(&marker_key(7), Bytes::new()).await.unwrap_err().code(), Code::ColdStoreUnavailable);
    // It fails if the server has created it.
    std::fs::create_dir(&root).unwrap();
    let leader = Arc::new(Leader { store: Arc::clone(&inner), has_written: AtomicBool::new(false) });
    let store = MarkedStore::new(Arc::clone(&inner), "cold");
    store.set_source(Arc::<Leader>::downgrade(&leader));
    store.put(&key, Bytes::from_static(b"abcd")).await.unwrap();
    assert_eq!(store.get(&key, 1..3).await.unwrap(), b"bc"[..]);
    let listed = [ListedObject { key: key.clone(), bytes: 4 }, ListedObject { key: marker_key(7), bytes: 0 }];
    assert_eq!(store.list(&ObjectName::key_prefix(7)).await.unwrap(), listed);

    // Only the mount point is left.
    std::fs::rename(&root, &away).unwrap();
    std::fs::create_dir(&root).unwrap();
    for error in [
        store.get(&key, 1..3).await.unwrap_err(),
        store.length(&key).await.unwrap_err(),
        store.put(&NAME.key(1), Bytes::new()).await.unwrap_err(),
        inner.put(&NAME.key(1), Bytes::new()).await.unwrap_err(),
    ] {
        assert_eq!(error.code(), Code::ColdStoreUnavailable, "{error}");
    }
    std::fs::remove_dir(&root).unwrap();

    // Beside the marker, what is short or missing is lost.
    std::fs::rename(&away, &root).unwrap();
    assert_eq!(store.length(&key).await.unwrap(), Some(4));
    assert_eq!(store.get(&key, 1..5).await.unwrap_err().code(), Code::ColdObjectLost);
    for _ in 0..2 {
        store.delete(&key).await.unwrap();
    }
    assert_eq!(store.length(&key).await.unwrap(), None);
    assert_eq!(store.get(&key, 1..3).await.unwrap_err().code(), Code::ColdObjectLost);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_directory_that_hangs_times_out_and_can_be_closed() {
    use rustix::fs::{CWD, FileType, Mode, mknodat};

    // Opening a pipe waits for its other end.
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    mknodat(CWD, &pipe, FileType::Fifo, Mode::RWXU, 0).unwrap();
    let store = open(dir.path().to_str().unwrap(), "", &[], 100).store;
    let error = store.get("pipe", 0..1).await.unwrap_err();
    assert!(error.code() == Code::ColdStoreUnavailable && error.message().contains("no answer"), "{error}");
    drop(store);
    drop(std::fs::OpenOptions::new().read(true).write(true).open(&pipe).unwrap());
}

/// Answers each request with what `script` gives for its text: a status with further headers, and a body.
async fn serve(script: fn(&str) -> (&'static str, String)) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                let Ok(byte) = socket.read_u8().await else { break };
                request.push(byte);
            }
            let request = String::from_utf8_lossy(&request).into_owned();
            let (status, body) = script(&request);
            let head = format!(
                "HTTP/1.1 {status}\r\netag: 1\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nconnection: close\r\n\
                 content-length: {}\r\n\r\n",
                body.len()
            );
            let response = if request.starts_with("HEAD") { head } else { head + &body };
            drop(socket.write_all(response.as_bytes()).await);
        }
    });
    endpoint
}

#[tokio::test]
async fn a_bucket_tells_lost_objects_from_failures_and_shows_no_credential() {
    let endpoint = serve(|request| {
        let mut words = request.split(' ');
        match (words.next().unwrap_or_default(), words.next().unwrap_or_default()) {
            (_, "/b/p/missing") => ("404 Not Found", String::new()),
            ("HEAD", "/b/p/short") => ("200 OK", "ab".to_owned()),
            (_, "/b/p/short") => ("416 Range Not Satisfiable", String::new()),
            (_, "/b/p/plain") => ("403 Forbidden", request.to_owned()),
            (_, path) if path.contains("list-type") => {
                let object = "<Contents><Key>p/d/x</Key><Size>3</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>";
                ("200 OK", format!("<ListBucketResult>{object}</ListBucketResult>"))
            }
            _ => ("403 Forbidden", format!("<Error><Code>Bad</Code><Message>no</Message><Request>{request}</Request></Error>")),
        }
    })
    .await;
    let tiering = open("s3://b/p", &endpoint, &SECRETS, 60_000);
    let store = &tiering.store;
    assert_eq!(store.list("d/").await.unwrap(), [ListedObject { key: "d/x".to_owned(), bytes: 3 }]);
    assert_eq!(store.length("missing").await.unwrap(), None);
    for key in ["missing", "short"] {
        assert_eq!(store.get(key, 4..8).await.unwrap_err().code(), Code::ColdObjectLost, "{key}");
    }
    for (key, cause) in [("refused", "Bad: no"), ("plain", "403")] {
        let error = store.get(key, 0..1).await.unwrap_err();
        assert!(error.code() == Code::ColdStoreUnavailable && error.message().contains(cause), "{error}");
        assert!(!format!("{error:?} {tiering:?}").contains("hunter"), "{error}");
    }

    let error = open("s3://b/p", &endpoint, &[], 60_000).store.length("missing").await.unwrap_err();
    assert!(
        error.code() == Code::ColdStoreUnavailable && error.message().contains("no S3 credentials"),
        "{error}"
    );
}

#[test]
fn credentials_that_the_environment_lacks_are_redacted_too() {
    let text = "GET http://h/k?X-Amz-Security-Token=hunter failed: <?xml?><Error><Code>Expired</Code><Token-0>hunter</Token-0>";
    assert_eq!(bucket::redact(text, &[]), "GET http://h/k failed: Expired");
}
