use futures::future::join_all;
use tokio::time::timeout;

use super::*;
use crate::queue::testing::{Server, message};

/// Saves `data` to the table that is named like its first letter.
fn save(data: &str) -> Request {
    let message = message("d", &data[..1], data);
    let call = Call::SaveTelemetry { originator: message.originator, ts_ns: None, data: message.data };
    Request { chain: Uuid::default(), mark: 0, executions: 0, call }
}

async fn codes(calls: &Calls, data: &[&str]) -> Vec<Option<Code>> {
    let results = join_all(data.iter().map(|data| calls.call(save(data)))).await;
    results.into_iter().map(|result| result.err().map(|error| error.code())).collect()
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_share_a_batch_and_keep_their_order() {
    let (server, shared) = Server::start();
    let (calls, data) = (Calls::new(shared), Vec::from_iter((0..1_500).map(|n| format!("a{n}"))));
    assert_eq!(codes(&calls, &Vec::from_iter(data.iter().map(String::as_str))).await, vec![None; 1_500]);
    let batches = server.batches.lock();
    assert_eq!((batches.len(), batches.concat(), calls.is_waiting()), (2, data, false));
}

#[tokio::test(start_paused = true)]
async fn a_retryable_failure_is_repeated_with_the_later_changes_of_its_originator() {
    let (server, shared) = Server::start();
    let mut has_leader = false;
    *server.answer.lock() = Box::new(move |batch| {
        let has_leader = std::mem::replace(&mut has_leader, true);
        let result = |data: &String| match data.as_str() {
            "a2" if !has_leader => Err(Error::of(Code::NotLeader)),
            "c1" => Err(Error::of(Code::NoPrivilege)),
            _ => Ok(Reply::Done),
        };
        Ok(batch.iter().map(result).collect())
    });
    let codes = codes(&Calls::new(shared), &["a1", "a2", "b1", "a3", "c1"]).await;
    assert_eq!(codes, [None, None, None, None, Some(Code::NoPrivilege)]);
    assert_eq!(server.batches.lock()[1..], [["a2", "a3"]]);
    let ids = server.ids.lock();
    assert_eq!(Vec::from_iter(ids[0].iter().map(|id| id.sequence)), [1, 2, 3, 4, 5]);
    assert_eq!(ids[1], [ids[0][1], ids[0][3]], "a resend keeps its id");
}

#[tokio::test(start_paused = true)]
async fn a_slow_batch_is_reported_and_not_sent_again() {
    let (server, shared) = Server::start();
    let calls = Calls::new(shared);
    let mut call = calls.call(save("slow"));
    assert!(timeout(2 * SLOW_CALL, &mut call).await.is_err());
    assert_eq!(calls.outage().map(|error| error.code()), Some(Code::Unreachable));
    assert!(timeout(100 * SLOW_CALL, call).await.unwrap().is_ok());
    assert_eq!((server.batches.lock().len(), calls.outage().is_some()), (1, false));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_spoils_its_batch_fails_alone() {
    let (server, shared) = Server::start();
    *server.answer.lock() = Box::new(|batch| match batch.iter().any(|data| data == "bad") {
        true => Err(Error::of(Code::BadRequest)),
        false => Ok(vec![Ok(Reply::Done); batch.len()]),
    });
    let codes = codes(&Calls::new(shared), &["a1", "a2", "a3", "bad", "a4"]).await;
    assert_eq!(codes, [None, None, None, Some(Code::BadRequest), None]);
}

#[tokio::test(start_paused = true)]
async fn the_request_of_a_cancelled_message_is_not_repeated() {
    let (server, shared) = Server::start();
    *server.answer.lock() = Box::new(|_| Err(Error::of(Code::ShuttingDown)));
    let calls = Calls::new(shared);
    assert!(timeout(Duration::from_secs(5), calls.call(save("a"))).await.is_err());
    let sent = server.batches.lock().len();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(
        (server.batches.lock().len(), calls.is_waiting(), calls.outage().is_some()),
        (sent, false, false)
    );
}

#[tokio::test(start_paused = true)]
async fn an_rpc_request_holds_up_no_other_call() {
    let calls = Calls::new(Server::start().1);
    let originator = message("d", "a", "").originator;
    let call = Call::RpcRequest { originator, body: String::new(), is_one_way: false, timeout_ms: 1 };
    tokio::select! {
        biased;
        _ = calls.call(Request { call, ..save("a") }) => panic!("the device never answers"),
        saved = calls.call(save("a")) => assert!(saved.is_ok()),
    }
}
