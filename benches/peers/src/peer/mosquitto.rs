//! Mosquitto without persistence, and without limits on the messages queued for a subscriber.

use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::database::{free_port, listening, log};
use super::debian::{self, fetched};
use super::folder;
use crate::error::{Error, Result};
use crate::process::Process;

const PACKAGES: &str = "mosquitto libdlt2 libwebsockets17 libwrap0 libev4 libuv1 libcjson1 libnsl2";
const SETTINGS: &str = "allow_anonymous true\npersistence false\nset_tcp_nodelay true\nlog_type error\n\
                        max_queued_messages 0\nmax_inflight_messages 1000\n";

/// A broker that is killed when dropped.
#[derive(Debug)]
pub struct Mosquitto {
    /// Its process.
    pub process: Process,
    /// Its port on 127.0.0.1.
    pub port: u16,
    _folder: TempDir,
}

impl Mosquitto {
    /// Starts it. The first call downloads the packages.
    pub async fn start() -> Result<Self> {
        let script =
            format!("apt-get download {PACKAGES} && for p in *.deb; do dpkg -x $p .; done && rm *.deb");
        let mut command = Command::new(fetched("usr/sbin/mosquitto", &script)?);
        let (folder, port) = (folder("mosquitto")?, free_port()?);
        let file = folder.path().join("mosquitto.conf");
        let written = std::fs::write(&file, format!("listener {port} 127.0.0.1\n{SETTINGS}"));
        written.map_err(Error::io("cannot write mosquitto's settings"))?;
        let libraries = debian::folder()?.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
        command.env("LD_LIBRARY_PATH", libraries).arg("-c").arg(file);
        let process = Process::spawn(command.stdout(Stdio::null()).stderr(log(folder.path())?))?;
        listening("mosquitto", port).await?;
        Ok(Self { process, port, _folder: folder })
    }

    /// As `host:port`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}
