//! The settings of a test cluster. Tests of one server borrow its TLS arguments, also where no cluster can run.

use std::path::Path;

use rcgen::{CertificateParams, KeyPair};

use super::Variable;

#[derive(Clone)]
pub struct ClusterOptions {
    pub nodes: u32,
    /// Further arguments of every node.
    pub args: Vec<String>,
    /// Environment variables of every node.
    pub variables: Vec<Variable>,
    /// Give each node a wall clock of its own, which `Cluster::clock` needs.
    pub fake_clocks: bool,
    /// Advertise each node through a proxy, which `Cluster::cut` needs.
    pub proxies: bool,
    /// The proxies make each node take the others for a release that encodes plans differently.
    pub foreign_plans: bool,
    /// The CA file with which `Cluster::connect` uses TLS.
    pub ca_file: Option<String>,
    /// Give each node a Kafka listener, which `Cluster::kafka_servers` needs.
    pub kafka: bool,
    /// Give each node an MQTT listener that keeps its address, which `Cluster::mqtt_addresses` needs.
    pub mqtt: bool,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            nodes: 3,
            args: Vec::new(),
            variables: Vec::new(),
            fake_clocks: false,
            proxies: true,
            foreign_plans: false,
            ca_file: None,
            kafka: false,
            mqtt: false,
        }
    }
}

impl ClusterOptions {
    /// All nodes share a self-signed certificate, which is written to `dir`.
    pub fn with_tls(dir: &Path) -> Self {
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().self_signed(&key).unwrap();
        let [cert_file, key_file] =
            [("cert.pem", certificate.pem()), ("key.pem", key.serialize_pem())].map(|(name, pem)| {
                std::fs::write(dir.join(name), pem).unwrap();
                dir.join(name).display().to_string()
            });
        let args = ["--tls-cert", &cert_file, "--tls-key", &key_file].map(str::to_owned).into();
        Self { args, ca_file: Some(cert_file), ..Self::default() }
    }
}
