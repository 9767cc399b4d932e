//! Loopback servers and certificates for the sinks' tests.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use model::integration::{SecretJson, SinkType};
use pkcs8::pkcs5::pbes2::Parameters;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use super::interface::Sink;
use super::tls::provider;
use crate::Settings;
use crate::config::{Config, Input};
use crate::item::Item;
use crate::pack::Results;
use crate::sink_context::OpenContext;

/// Opens a sink with this `clientConfiguration`.
pub(crate) fn open_sink(
    kind: SinkType,
    client: &serde_json::Value,
    settings: &Settings,
) -> model::Result<Arc<dyn Sink>> {
    let configuration = SecretJson(serde_json::json!({"clientConfiguration": client}).to_string());
    let config = Config::parse(kind, &configuration, Input::default(), settings)?;
    config.sink.open(&OpenContext::for_test("out", settings, &config.metadata))
}

/// Makes one call, in which every item must get a result.
pub(crate) async fn sent(sink: &dyn Sink, items: &[Item]) -> Vec<model::Result<()>> {
    let results = Results::new(items.len());
    sink.send(items, &results).await;
    results.take().map(Option::unwrap).collect()
}

/// A loopback address that refuses connections.
pub(crate) fn closed_address() -> SocketAddr {
    // A bound socket that does not listen keeps the port from other tests. Only Linux refuses connections to it at once.
    static CLOSED: LazyLock<(SocketAddr, Option<TcpSocket>)> = LazyLock::new(|| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        (socket.local_addr().unwrap(), cfg!(target_os = "linux").then_some(socket))
    });
    CLOSED.0
}

/// An HTTP server whose requests the test answers.
pub(crate) struct Receiver {
    pub port: u16,
    calls: mpsc::Receiver<Call>,
    connections: Arc<AtomicUsize>,
    _listeners: JoinSet<()>,
}

/// A request that waits for its answer. Dropping it closes the connection.
pub(crate) struct Call {
    pub request: Request<String>,
    reply: oneshot::Sender<Response<Full<Bytes>>>,
}

impl Receiver {
    /// Listens on the same port of both loopback addresses, so that `localhost` reaches only this server.
    pub(crate) async fn start(tls: Option<ServerConfig>) -> Self {
        let (port, sockets) = loop {
            let v4 = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = v4.local_addr().unwrap().port();
            match TcpListener::bind(("::1", port)).await {
                Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {}
                v6 => break (port, v6.into_iter().chain([v4])),
            }
        };
        let (sender, calls) = mpsc::channel(16);
        let connections = Arc::new(AtomicUsize::new(0));
        let tls = tls.map(|config| TlsAcceptor::from(Arc::new(config)));
        let listeners =
            sockets.map(|socket| accept(socket, tls.clone(), sender.clone(), Arc::clone(&connections)));
        let listeners = listeners.collect();
        Self { port, calls, connections, _listeners: listeners }
    }

    pub(crate) async fn next(&mut self) -> Call {
        self.calls.recv().await.unwrap()
    }

    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }
}

impl Call {
    pub(crate) fn answer(self, status: u16, body: &str) -> Request<String> {
        let response = Response::builder().status(status).header("location", "/moved");
        self.reply.send(response.body(body.to_owned().into()).unwrap()).unwrap();
        self.request
    }

    /// Answers 429, and asks for a pause.
    pub(crate) fn throttle(self, retry_after: &str) {
        let response = Response::builder().status(429).header("retry-after", retry_after);
        self.reply.send(response.body(Full::default()).unwrap()).unwrap();
    }
}

async fn accept(
    socket: TcpListener,
    tls: Option<TlsAcceptor>,
    calls: mpsc::Sender<Call>,
    count: Arc<AtomicUsize>,
) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = socket.accept().await {
        count.fetch_add(1, Ordering::SeqCst);
        let (tls, calls) = (tls.clone(), calls.clone());
        connections.spawn(async move {
            let Some(tls) = tls else { return serve(stream, calls).await };
            if let Ok(stream) = tls.accept(stream).await {
                serve(stream, calls).await;
            }
        });
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, calls: mpsc::Sender<Call>) {
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let calls = calls.clone();
        async move {
            let (head, body) = request.into_parts();
            let body = String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap();
            let (reply, response) = oneshot::channel();
            calls.send(Call { request: Request::from_parts(head, body), reply }).await.ok();
            response.await
        }
    });
    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service).await.ok();
}

/// A certificate authority.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    pub(crate) fn issue(&self, name: &str) -> (rcgen::Certificate, KeyPair) {
        let key = KeyPair::generate().unwrap();
        (CertificateParams::new([name.to_owned()]).unwrap().signed_by(&key, &self.0).unwrap(), key)
    }

    /// A server called `name`. It requires a client certificate of `clients`, if given.
    pub(crate) fn server(&self, name: &str, clients: Option<&Self>) -> ServerConfig {
        let verifier = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |clients| {
            let mut roots = RootCertStore::empty();
            roots.add(clients.0.der().clone()).unwrap();
            WebPkiClientVerifier::builder_with_provider(roots.into(), provider().into()).build().unwrap()
        });
        let (certificate, key) = self.issue(name);
        ServerConfig::builder_with_provider(provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into().unwrap())
            .unwrap()
    }
}

/// `key` as encrypted PKCS #8. `edit` changes the parameters that the file states.
pub(crate) fn encrypted_pem(key: &KeyPair, password: &str, edit: impl FnOnce(&mut Parameters)) -> String {
    let mut parameters = Parameters::generate_pbkdf2_sha256_aes256cbc(16, &[1; 8], [2; 16]).unwrap();
    let data = parameters.encrypt(password, &key.serialize_der()).unwrap();
    edit(&mut parameters);
    let info = pkcs8::EncryptedPrivateKeyInfoRef {
        encryption_algorithm: parameters.into(),
        encrypted_data: pkcs8::der::asn1::OctetStringRef::new(&data).unwrap(),
    };
    let body = STANDARD.encode(pkcs8::der::Encode::to_der(&info).unwrap());
    format!("-----BEGIN ENCRYPTED PRIVATE KEY-----\n{body}\n-----END ENCRYPTED PRIVATE KEY-----\n")
}
