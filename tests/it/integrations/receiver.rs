//! An HTTP server on loopback that records requests and answers as the test tells it to.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::support::{ReservedPort, wait_for};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Status(u16),
    /// Keeps the connection open until the client closes it.
    Hang,
    /// Closes the connection without a response.
    Close,
}

pub const OK: Answer = Answer::Status(200);

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    /// The path and the query.
    pub target: String,
    /// The names are in lower case.
    pub headers: BTreeMap<String, String>,
    /// `Null` unless it is JSON.
    pub body: Value,
    /// The body as it was sent.
    pub bytes: Vec<u8>,
}

impl Request {
    /// The column `v` of the row in the envelope.
    pub fn value(&self) -> i64 {
        self.body["row"]["v"].as_i64().unwrap_or_else(|| panic!("not a row: {self:?}"))
    }

    pub fn table(&self) -> &str {
        self.body["table"].as_str().unwrap_or_else(|| panic!("no table: {self:?}"))
    }
}

struct State {
    answer: Box<dyn FnMut(&Request) -> Answer + Send>,
    requests: Vec<(Request, Answer)>,
    is_dropped: bool,
}

pub struct Receiver {
    port: ReservedPort,
    state: Arc<Mutex<State>>,
}

impl Receiver {
    /// A receiver that answers 200.
    pub fn start() -> Self {
        let receiver = Self::closed();
        receiver.open();
        receiver
    }

    /// A receiver that refuses connections until [`Self::open`].
    pub fn closed() -> Self {
        let state = State { answer: Box::new(|_| OK), requests: Vec::new(), is_dropped: false };
        Self { port: ReservedPort::new(), state: Arc::new(Mutex::new(state)) }
    }

    pub fn open(&self) {
        self.listen(None);
    }

    /// Like [`Self::open`], for HTTPS.
    pub fn open_tls(&self, config: ServerConfig) {
        self.listen(Some(Arc::new(config)));
    }

    fn listen(&self, tls: Option<Arc<ServerConfig>>) {
        let listener = self.port.listen();
        let state = Arc::clone(&self.state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !state.lock().is_dropped) {
                let (state, tls) = (Arc::clone(&state), tls.clone());
                std::thread::spawn(move || match tls {
                    Some(tls) => serve(StreamOwned::new(ServerConnection::new(tls).ok()?, stream), &state),
                    None => serve(stream, &state),
                });
            }
        });
    }

    pub fn address(&self) -> SocketAddr {
        self.port.address
    }

    pub fn url(&self) -> String {
        format!("http://{}/hook", self.address())
    }

    /// Decides the answers from now on.
    pub fn answer(&self, answer: impl FnMut(&Request) -> Answer + Send + 'static) {
        self.state.lock().answer = Box::new(answer);
    }

    /// All requests, in order of arrival.
    pub fn requests(&self) -> Vec<Request> {
        self.state.lock().requests.iter().map(|(request, _)| request.clone()).collect()
    }

    /// The requests that were answered with 200, in order of arrival.
    pub fn accepted(&self) -> Vec<Request> {
        let state = self.state.lock();
        let accepted = state.requests.iter().filter(|(_, answer)| *answer == OK);
        accepted.map(|(request, _)| request.clone()).collect()
    }

    /// The values of the accepted rows, sorted and with duplicates.
    pub fn values(&self) -> Vec<i64> {
        let mut values = Vec::from_iter(self.accepted().iter().map(Request::value));
        values.sort_unstable();
        values
    }

    /// Waits until all of `values` are accepted, and checks that each table's rows first arrived in ascending order.
    pub async fn await_values(&self, values: impl IntoIterator<Item = i64>) {
        let expected = BTreeSet::from_iter(values);
        wait_for("the rows arrive", || async { expected.is_subset(&BTreeSet::from_iter(self.values())) })
            .await;
        let (mut seen, mut newest) = (BTreeSet::new(), BTreeMap::new());
        for request in self.accepted().iter().filter(|request| seen.insert(request.value())) {
            let previous = newest.insert(request.table().to_owned(), request.value());
            assert!(previous < Some(request.value()), "{request:?} came after {previous:?}");
        }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.state.lock().is_dropped = true;
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect(self.address());
    }
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let request = read_request(&mut reader)?;
        let answer = {
            let mut state = state.lock();
            let answer = (state.answer)(&request);
            state.requests.push((request, answer));
            answer
        };
        match answer {
            Answer::Status(status) => {
                let response =
                    format!("HTTP/1.1 {status} Status\r\nLocation: /login\r\nContent-Length: 0\r\n\r\n");
                reader.get_mut().write_all(response.as_bytes()).ok()?;
            }
            Answer::Hang => return io::copy(&mut reader, &mut io::sink()).ok().map(drop),
            Answer::Close => return None,
        }
    }
}

fn read_request(reader: &mut BufReader<impl Read>) -> Option<Request> {
    let mut lines = reader.lines();
    let first = lines.next()?.ok()?;
    let mut words = first.split(' ').map(str::to_owned);
    let (method, target) = (words.next()?, words.next()?);
    let mut headers = BTreeMap::new();
    while let Some((name, value)) = lines.next()?.ok()?.split_once(':') {
        headers.insert(name.to_lowercase(), value.trim().to_owned());
    }
    let mut body = vec![0; headers.get("content-length").map_or(Some(0), |length| length.parse().ok())?];
    reader.read_exact(&mut body).ok()?;
    Some(Request {
        method,
        target,
        headers,
        body: serde_json::from_slice(&body).unwrap_or_default(),
        bytes: body,
    })
}
