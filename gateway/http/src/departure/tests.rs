use std::sync::mpsc;

use axum::routing::any;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

use super::*;

/// Serves a connection until it ends, and returns the bodies that `/write` has stored. `/query` never answers.
async fn stored(socket: DuplexStream) -> Vec<String> {
    let (sender, bodies) = mpsc::sync_channel(8);
    let write = move |departure: Departure, body: axum::body::Body| async move {
        departure.forbid_cancel();
        tokio::task::yield_now().await;
        let Ok(body) = axum::body::to_bytes(body, usize::MAX).await else { return "broken" };
        tokio::task::yield_now().await;
        sender.send(String::from_utf8(body.into()).unwrap()).unwrap();
        "stored"
    };
    let query = async |departure: Departure| {
        tokio::task::yield_now().await;
        departure.allow_cancel();
        std::future::pending::<()>().await;
    };
    let router = Router::new()
        .route("/write", any(write))
        .route("/query", any(query))
        .route("/page", any(std::future::pending::<()>));
    let (router, departure) = (TowerToHyperService::new(router), Departure::default());
    let socket = TokioIo::new(HideDeparture::new(socket, &departure));
    let service = service_fn(move |request| departure.serve(&router, request));
    drop(http1::Builder::new().serve_connection(socket, service).await);
    bodies.try_iter().collect()
}

/// The client sends `text` through a pipe of this capacity, and leaves without reading.
async fn stored_after_leaving(text: &str, capacity: usize) -> Vec<String> {
    let (mut client, server) = duplex(capacity);
    let send = async move { client.write_all(text.as_bytes()).await.unwrap() };
    tokio::join!(biased; send, stored(server)).1
}

fn post(body: &str) -> String {
    format!("POST /write HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

#[tokio::test]
async fn a_request_is_carried_out_exactly_if_it_is_complete() {
    let chunked = "POST /write HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n";
    let closing = post("abc").replace("1.1\r\n", "1.1\r\nConnection: close\r\n");
    for request in [&post("abc"), chunked, &closing, &post("abc").replace("POST", "GET")] {
        for capacity in [1, 7, 1000] {
            assert_eq!(stored_after_leaving(request, capacity).await, ["abc"], "{request} {capacity}");
            for length in 0..request.len() {
                let part = request.get(..length).unwrap();
                assert_eq!(stored_after_leaving(part, capacity).await, [""; 0], "{part} {capacity}");
            }
        }
    }
}

#[tokio::test]
async fn requests_are_carried_out_behind_one_that_could_not_be_answered() {
    let expecting = post("b").replace("1.1\r\n", "1.1\r\nExpect: 100-continue\r\n");
    let requests = [post("a"), expecting, post("c"), post("d")].concat();
    assert_eq!(stored_after_leaving(&requests, 1000).await, ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn a_client_that_only_stops_sending_gets_its_answer() {
    let ((mut client, server), mut answer) = (duplex(1000), String::new());
    client.write_all(post("a").as_bytes()).await.unwrap();
    client.shutdown().await.unwrap();
    assert_eq!(stored(server).await, ["a"]);
    client.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("stored"), "{answer}");
}

#[tokio::test]
async fn a_request_that_only_reads_ends_when_its_client_leaves() {
    for request in ["GET /page HTTP/1.1\r\n\r\n", "POST /query HTTP/1.1\r\nContent-Length: 1\r\n\r\nq"] {
        assert_eq!(stored_after_leaving(&(post("a") + request), 1000).await, ["a"]);
    }
}
