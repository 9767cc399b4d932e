//! A loopback proxy in front of an S3 server, which counts requests and injects faults. A connection has one request.

use std::io::{self, BufRead, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::store::is_part;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fault {
    #[default]
    None,
    Delay(Duration),
    /// So many requests are answered. The store executes the later ones too, but their responses wait for the next fault.
    HangAfter(usize),
    /// A download ends before its body.
    Cut,
    /// One request in fifty gets the next of [`FLAKES`].
    Flaky,
    /// Any response ends after half of its bytes.
    Half,
    /// An HTTP status and an error code of S3. As on AWS, the response quotes the request's headers.
    Refuse(u16, &'static str),
}

pub const FLAKES: [Fault; 4] =
    [Fault::Half, Fault::Refuse(503, "SlowDown"), Fault::HangAfter(0), Fault::Refuse(400, "RequestTimeout")];

/// What has happened since the fault was set.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub requests: usize,
    /// Those that have no response yet.
    pub running: usize,
    /// Those that wait for the next fault.
    pub hanging: usize,
    /// Requests for the content of data files.
    pub downloads: usize,
    pub downloaded_bytes: u64,
}

#[derive(Default)]
struct State {
    fault: Fault,
    /// How often a fault has been set.
    epoch: u64,
    counts: Counts,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    fault_set: Condvar,
}

pub struct Proxy {
    pub address: SocketAddr,
    shared: Arc<Shared>,
    is_open: Option<Arc<()>>,
}

impl Proxy {
    pub fn start(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, shared, is_open) =
            (listener.local_addr().unwrap(), Arc::<Shared>::default(), Arc::new(()));
        let (for_thread, open) = (Arc::clone(&shared), Arc::downgrade(&is_open));
        std::thread::spawn(move || accept(&listener, target, &for_thread, &open));
        Self { address, shared, is_open: Some(is_open) }
    }

    /// Ends the previous fault, and resets the counts.
    pub fn set(&self, fault: Fault) {
        let mut state = self.shared.state.lock();
        *state = State { fault, epoch: state.epoch + 1, counts: Counts::default() };
        self.shared.fault_set.notify_all();
    }

    pub fn counts(&self) -> Counts {
        self.shared.state.lock().counts
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.set(Fault::None);
        self.is_open.take();
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

fn accept(listener: &TcpListener, target: SocketAddr, shared: &Arc<Shared>, open: &Weak<()>) {
    for client in listener.incoming().flatten().take_while(|_| open.strong_count() > 0) {
        let shared = Arc::clone(shared);
        // An error means that the client has left, as a killed server does.
        std::thread::spawn(move || drop(forward(client, target, &shared)));
    }
}

fn forward(mut client: TcpStream, target: SocketAddr, shared: &Shared) -> io::Result<()> {
    client.set_nodelay(true)?;
    let (head, body) = read_request(&client)?;
    let is_download = head.strip_prefix("GET ").and_then(|rest| rest.split(' ').next()).is_some_and(is_part);
    let (fault, epoch, number) = {
        let mut state = shared.state.lock();
        state.counts.requests += 1;
        state.counts.running += 1;
        state.counts.downloads += usize::from(is_download);
        (state.fault, state.epoch, state.counts.requests)
    };
    let fault = match fault {
        Fault::Flaky if number.is_multiple_of(50) => match FLAKES[number / 50 % FLAKES.len()] {
            // S3 says that only of an upload.
            Fault::Refuse(400, _) if !head.starts_with("PUT ") => Fault::Half,
            flake => flake,
        },
        fault => fault,
    };
    let mut response = if let Fault::Refuse(status, code) = fault {
        refusal(&head, status, code).into_bytes()
    } else {
        let mut store = TcpStream::connect(target)?;
        store.write_all(
            &[head.as_bytes(), b"Connection: close\r\n\r\n".as_slice(), body.as_slice()].concat(),
        )?;
        read_response(&store, &head)?
    };
    let body_start = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").map_or(0, |at| at + 4);
    let body_bytes = response.len() - body_start;
    match fault {
        Fault::Delay(delay) => std::thread::sleep(delay),
        Fault::Cut if is_download => response.truncate(body_start),
        Fault::Half => response.truncate(response.len() / 2),
        Fault::HangAfter(answered) if number > answered => {
            let mut state = shared.state.lock();
            state.counts.hanging += usize::from(state.epoch == epoch);
            shared.fault_set.wait_while(&mut state, |state| state.epoch == epoch);
        }
        _ => {}
    }
    let mut state = shared.state.lock();
    if state.epoch == epoch {
        state.counts.running -= 1;
        state.counts.downloaded_bytes += if is_download { body_bytes as u64 } else { 0 };
    }
    drop(state);
    client.write_all(&response)
}

/// The request line and the headers, without the empty line, and the body.
fn read_request(client: &TcpStream) -> io::Result<(String, Vec<u8>)> {
    let mut reader = BufReader::new(client);
    let head = read_head(&mut reader)?;
    let mut body = vec![0; content_length(&head).unwrap_or(0)];
    reader.read_exact(&mut body)?;
    Ok((head, body))
}

/// Stops at the end of the response, because SeaweedFS sometimes leaves the connection open despite `Connection: close`.
fn read_response(store: &TcpStream, request_head: &str) -> io::Result<Vec<u8>> {
    let mut reader = BufReader::new(store);
    let head = read_head(&mut reader)?;
    let mut response = format!("{head}\r\n").into_bytes();
    if request_head.starts_with("HEAD ") || matches!(head.split(' ').nth(1), Some("204" | "304")) {
        return Ok(response);
    }
    if let Some(length) = content_length(&head) {
        reader.take(length as u64).read_to_end(&mut response)?;
    } else {
        // Only XML comes in chunks, and it does not contain the last chunk's bytes.
        while !response.ends_with(b"\r\n0\r\n\r\n") && reader.read_until(b'\n', &mut response)? > 0 {}
    }
    Ok(response)
}

fn read_head(reader: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if line == "\r\n" {
            return Ok(head);
        }
        head.push_str(&line);
    }
}

fn content_length(head: &str) -> Option<usize> {
    head.to_ascii_lowercase()
        .lines()
        .find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok())
}

fn refusal(head: &str, status: u16, code: &str) -> String {
    let quoted = format!("<CanonicalRequest>{}</CanonicalRequest>", head.replace('&', "&amp;"));
    let body = format!("<Error><Code>{code}</Code><Message>Refused.</Message>{quoted}</Error>");
    let sent = if head.starts_with("HEAD ") { "" } else { body.as_str() };
    format!("HTTP/1.1 {status} Refused\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{sent}", body.len())
}
