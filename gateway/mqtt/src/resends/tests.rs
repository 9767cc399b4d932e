use tokio::sync::oneshot;
use tokio::time::timeout;

use super::*;

type Results = Vec<Result<()>>;
type Copies = Vec<(Arc<Message>, FirstCopy)>;

fn message(payload: &[u8]) -> Arc<Message> {
    Arc::new(Message { topic: "a".into(), payload: payload.to_vec(), qos: 1, ..Message::default() })
}

/// The first copies of `payloads`, and what decides their outcomes.
fn late(payloads: &[u8]) -> (Copies, oneshot::Sender<Results>) {
    let (sender, receiver) = oneshot::channel::<Results>();
    let messages = Vec::from_iter(payloads.iter().map(|byte| message(&[*byte])));
    (FirstCopy::of_batch(&messages, &[], receiver.map(|results| results.unwrap_or_default()).boxed()), sender)
}

fn by_index(copies: &[(Arc<Message>, FirstCopy)]) -> BTreeMap<usize, FirstCopy> {
    copies.iter().map(|(_, copy)| copy.clone()).enumerate().collect()
}

#[test]
fn a_first_copy_stands_in_for_one_equal_message() {
    let (resends, now) = (Resends::default(), Instant::now());
    let is_known = |sender: &str, id: u16, payload: &[u8], at: Instant| {
        resends.take(sender, id, &message(payload), at).is_some()
    };
    (0..3).for_each(|_| resends.remember("c", 1, message(b"x"), FirstCopy::Forwarded, now));
    assert!(!is_known("d", 1, b"x", now) && !is_known("c", 2, b"x", now) && !is_known("c", 1, b"y", now));
    assert_eq!([(); 4].map(|()| is_known("c", 1, b"x", now)), [true, true, true, false]);

    resends.remember("c", 1, message(b"x"), FirstCopy::Forwarded, now);
    assert!(!is_known("c", 1, b"x", now + KEPT));
    assert_eq!(resends.entries.lock().bytes, 0);
}

#[test]
fn only_the_copies_of_one_sender_are_forgotten() {
    let (resends, now) = (Resends::default(), Instant::now());
    let sent = [("c", 1), ("d", 1), ("c", 2)];
    for (sender, id) in sent {
        resends.remember(sender, id, message(b"x"), FirstCopy::Forwarded, now);
    }
    resends.forget("c");
    let known = sent.map(|(sender, id)| resends.take(sender, id, &message(b"x"), now).is_some());
    assert_eq!((known, resends.entries.lock().bytes), ([false, true, false], 0));
}

#[test]
fn the_oldest_copies_make_room() {
    let (resends, now, large) = (Resends::default(), Instant::now(), message(&vec![0; BYTES_MAX / 8]));
    (1..=9).for_each(|id| resends.remember("c", id, Arc::clone(&large), FirstCopy::Forwarded, now));
    assert_eq!([2, 3].map(|id| resends.take("c", id, &large, now).is_some()), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_resend_waits_for_its_first_copy_and_is_stored_only_if_that_has_failed() {
    let (copies, outcomes) = late(b"ab");
    copies[0].0.queued_for.set(Arc::from([7_u64])).unwrap();
    let again = Vec::from_iter(b"abc".iter().map(|byte| message(&[*byte])));
    let mut storing = store_missing(again.clone(), by_index(&copies), Arc::default(), |missing, _| {
        assert_eq!(Vec::from_iter(missing.iter().map(|message| message.payload[0])), b"bc");
        ready(ready(Written::new(vec![Ok(()), Err(Error::of(Code::NoDiskSpace))])).boxed()).boxed()
    });
    assert!(timeout(KEPT, &mut storing).await.is_err());
    assert!(!copies[1].1.has_failed());

    outcomes.send(vec![Ok(()), Err(Error::of(Code::Overloaded))]).unwrap();
    let results = storing.await.await.await;
    assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, true, false]);
    assert_eq!([copies[0].1.has_failed(), copies[1].1.has_failed()], [false, true]);
    assert_eq!(again[0].queued_for.get().unwrap()[..], [7]);
}

#[tokio::test]
async fn a_resend_that_times_out_itself_stores_nothing() {
    let ((copies, _outcomes), stop) = (late(b"a"), Arc::new(Notify::new()));
    let again = vec![message(b"a"), message(b"b")];
    let mut storing = store_missing(again, by_index(&copies), Arc::clone(&stop), |_, _| panic!("submitted"));
    assert!((&mut storing).now_or_never().is_none());
    stop.notify_one();
    assert_eq!(Vec::from_iter(storing.await.await.await.iter().map(Result::is_ok)), [false; 2]);
    assert!(!copies[0].1.has_failed());
}

#[tokio::test]
async fn a_resend_after_a_failed_sync_is_stored_but_not_forwarded() {
    let copies = BTreeMap::from([(0, FirstCopy::Unsynced)]);
    let storing = store_missing(vec![message(b"a")], copies, Arc::default(), |_, _| {
        ready(ready(Written::new(vec![Err(Error::of(Code::NoDiskSpace))])).boxed()).boxed()
    });
    assert_eq!(storing.await.await.await.remove(0).unwrap_err().code(), Code::NoDiskSpace);
    assert!(FirstCopy::Unsynced.is_forwarded());
}
