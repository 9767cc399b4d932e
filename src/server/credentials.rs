//! The secrets, certificates and keys of a process. SIGHUP reads their files again.

use std::sync::{Arc, Weak};
use std::time::Duration;

use engine::Engine;
use model::{Error, Result};
use node::cluster::{CertificateCheck, ClusterSecret};
use parking_lot::Mutex;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::{JoinSet, spawn_blocking};
use tokio_rustls::rustls::pki_types::UnixTime;

use super::certificate_file::{CertificateFile, Validity};
use super::config::{Config, Roles};
use super::peer_ca::{Issuers, PeerCa};
use super::secret::{Environment, SecretSources};
use super::tls::{Acceptors, Tls, TlsFiles};

const WARNING_INTERVAL: Duration = Duration::from_hours(24);

/// The public fields change in place, so whoever holds a part of them follows each reload.
pub(super) struct Credentials {
    /// With one, the process belongs to a cluster.
    pub secret: Option<ClusterSecret>,
    /// For the listeners.
    pub tls: Option<Tls>,
    /// With one, calls to nodes use TLS.
    pub peer_ca: Option<Arc<PeerCa>>,
    sources: Sources,
    state: Arc<Mutex<State>>,
}

struct State {
    validities: Vec<Validity>,
    has_reload_failed: bool,
    /// It checks the passwords of executors.
    engine: Weak<Engine>,
}

struct Sources {
    secret: Option<SecretSources>,
    tls: Option<TlsFiles>,
    peer_ca: Option<CertificateFile>,
}

/// One reading of the sources.
struct Contents {
    secret: Option<ClusterSecret>,
    acceptors: Option<Acceptors>,
    issuers: Option<Issuers>,
    validities: Vec<Validity>,
}

impl Credentials {
    /// Reads the files, and starts the task that reloads them and repeats the warnings. Dropping the set ends it.
    pub fn start(config: &Config) -> Result<(Arc<Self>, JoinSet<()>)> {
        let hangups = signal(SignalKind::hangup()).map_err(Error::internal)?;
        let credentials = Arc::new(Self::load(config, &|name| std::env::var_os(name))?);
        if credentials.has_second_secret() {
            tracing::info!("accepting a second cluster secret");
        }
        let mut task = JoinSet::new();
        credentials.log_dates();
        task.spawn(Arc::clone(&credentials).maintain(hangups));
        Ok((credentials, task))
    }

    fn load(config: &Config, environment: Environment<'_>) -> Result<Self> {
        let sources = Sources::of(config, environment)?;
        let Contents { secret, acceptors, issuers, validities } = sources.read()?;
        let peer_ca = sources.peer_ca.clone().zip(issuers).map(|(file, issuers)| PeerCa::new(file, issuers));
        let state = Arc::new(Mutex::new(State { validities, has_reload_failed: false, engine: Weak::new() }));
        Ok(Self { secret, tls: acceptors.map(Tls::new), peer_ca: peer_ca.map(Arc::new), sources, state })
    }

    /// Lets executors log in at `engine` with the secrets, also after a reload.
    pub fn admit_executors(&self, engine: &Arc<Engine>) {
        let mut state = self.state.lock();
        state.engine = Arc::downgrade(engine);
        self.set_executor_passwords(&state);
    }

    /// Checks the dates of the server's own certificate, also after a reload.
    pub fn certificate_check(&self) -> CertificateCheck {
        let state = Arc::clone(&self.state);
        Arc::new(move || {
            let now = UnixTime::now().as_secs();
            state.lock().validities.iter().find_map(|validity| validity.refusal(now))
        })
    }

    /// Sets the metrics. Call it once they are being recorded.
    pub fn export(&self) {
        let state = self.state.lock();
        state.validities.iter().for_each(Validity::export);
        metrics::gauge!("tidemark_reload_failed").set(u8::from(state.has_reload_failed));
        if self.secret.is_some() {
            for caller in ["dnode", "executor"] {
                drop(metrics::counter!("tidemark_second_secret_calls_total", "caller" => caller));
            }
        }
    }

    async fn maintain(self: Arc<Self>, mut hangups: Signal) {
        loop {
            tokio::select! {
                Some(()) = hangups.recv() => {
                    let credentials = Arc::clone(&self);
                    let reloading = spawn_blocking(move || credentials.reload());
                    match reloading.await.map_err(Error::internal).and_then(|reloaded| reloaded) {
                        Ok(()) => {
                            let second_secret = self.has_second_secret();
                            tracing::info!(second_secret, "reloaded the certificates and secrets");
                        }
                        Err(error) => tracing::error!(%error, "cannot reload, keeping all certificates and secrets"),
                    }
                }
                () = tokio::time::sleep(WARNING_INTERVAL) => {}
            }
            self.log_dates();
        }
    }

    /// Changes nothing unless all files are usable.
    fn reload(&self) -> Result<()> {
        let reloaded = self.sources.read().map(|contents| self.replace(contents));
        self.state.lock().has_reload_failed = reloaded.is_err();
        self.export();
        reloaded
    }

    fn replace(&self, contents: Contents) {
        let mut state = self.state.lock();
        if let Some((secret, new)) = self.secret.as_ref().zip(contents.secret) {
            // An executor has no engine, and needs no second secret.
            if state.engine.strong_count() > 0 {
                warn_if_unknown(secret, &new);
            }
            secret.replace(&new);
        }
        if let Some((tls, acceptors)) = self.tls.as_ref().zip(contents.acceptors) {
            tls.replace(acceptors);
        }
        if let Some((peer_ca, issuers)) = self.peer_ca.as_ref().zip(contents.issuers) {
            peer_ca.replace(issuers);
        }
        state.validities = contents.validities;
        self.set_executor_passwords(&state);
    }

    fn set_executor_passwords(&self, state: &State) {
        if let Some((secret, engine)) = self.secret.as_ref().zip(state.engine.upgrade()) {
            engine
                .accept_executors(&secret.executor_password(), secret.second_executor_password().as_deref());
        }
    }

    fn has_second_secret(&self) -> bool {
        self.secret.as_ref().and_then(ClusterSecret::second_executor_password).is_some()
    }

    fn log_dates(&self) {
        // The clock by which rustls judges certificates, even if a test holds the server's.
        let now = UnixTime::now().as_secs();
        self.state.lock().validities.iter().for_each(|validity| validity.log(now));
    }
}

impl Sources {
    /// Leaves out the files that this process has no use for. They need not exist.
    fn of(config: &Config, environment: Environment<'_>) -> Result<Self> {
        let secret = SecretSources::of(config, environment)?;
        let is_executor = config.roles.value == Roles::Executor;
        let own = config.tls_cert.value.as_deref().map(CertificateFile::own);
        let peer_ca =
            config.tls_peer_ca.value.as_deref().map(CertificateFile::peer_ca).or_else(|| own.clone());
        let peer_ca = peer_ca.filter(|_| secret.is_some() && (is_executor || own.is_some()));
        let mqtt = &config.executor.mqtt;
        let device_ca = mqtt.listeners.iter().find_map(|(port, _)| mqtt.client_ca(*port));
        let listens = !is_executor || (config.http.value.is_some() && !config.is_http_default());
        let tls = own.zip(config.tls_key.value.clone()).filter(|_| listens).map(|(certificate, key)| {
            TlsFiles { certificate, key, device_ca: device_ca.map(CertificateFile::device_ca) }
        });
        Ok(Self { secret, tls, peer_ca })
    }

    fn read(&self) -> Result<Contents> {
        let mut validities = Vec::new();
        let secret = self.secret.as_ref().map(SecretSources::read).transpose()?;
        let acceptors = self.tls.as_ref().map(|files| files.read(&mut validities)).transpose()?;
        let issuers = self.peer_ca.as_ref().map(|file| PeerCa::read(file, &mut validities)).transpose()?;
        Ok(Contents { secret, acceptors, issuers, validities })
    }
}

/// A file that was cut off can still hold a valid secret. In a planned change, the new secret was the second before.
fn warn_if_unknown(old: &ClusterSecret, new: &ClusterSecret) {
    let accepted = [Some(old.executor_password()), old.second_executor_password()];
    if !accepted.contains(&Some(new.executor_password())) {
        let hint = "check that cluster_secret_file is complete, and see `tidemark manual cluster-changes` for the steps of a change";
        tracing::warn!(
            hint,
            "the new cluster secret was not set as the second secret first, so other nodes may refuse it"
        );
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::super::config::{Layer, Origin};
    use super::super::tls::Protocol;
    use super::*;

    /// The names and contents of a complete set of files.
    fn files(secret: &str) -> [(&'static str, String); 4] {
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new(["db1".to_owned()]).unwrap().self_signed(&key).unwrap().pem();
        [
            ("secret", secret.to_owned()),
            ("cert", certificate.clone()),
            ("key", key.serialize_pem()),
            ("ca", certificate),
        ]
    }

    #[test]
    fn a_reload_takes_all_files_or_none() {
        let dir = tempfile::tempdir().unwrap();
        let write = |(name, text): &(&str, String)| std::fs::write(dir.path().join(name), text).unwrap();
        let (old, new) = (files("the old secret of a test"), files("the new secret of a test"));
        old.iter().for_each(write);
        let [cluster_secret_file, tls_cert, tls_key, tls_peer_ca] =
            old.each_ref().map(|(name, _)| Some(dir.path().join(name)));
        let layer = Layer { cluster_secret_file, tls_cert, tls_key, tls_peer_ca, ..Layer::default() };
        let config = Config::merge(vec![(Origin::Flag, layer)]).unwrap();
        let credentials = Credentials::load(&config, &|_| None).unwrap();
        let secret = credentials.secret.clone().unwrap();
        let acceptor = credentials.tls.as_ref().unwrap().acceptor(Protocol::Grpc);
        let old_password = secret.executor_password();
        let changed = || [secret.executor_password() != old_password, acceptor.has_changed().unwrap()];

        for (name, text) in &new {
            new.iter().for_each(write);
            write(&(*name, text[..text.len() / 2].to_owned()));
            let error = credentials.reload().unwrap_err();
            assert!(error.message().contains(dir.path().join(name).to_str().unwrap()), "{error}");
            assert_eq!(changed(), [false; 2], "half of {name}");
        }
        new.iter().for_each(write);
        credentials.reload().unwrap();
        assert_eq!(changed(), [true; 2]);
    }
}
