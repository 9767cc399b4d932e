//! Finds out how a server has spelled the names of its headers.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::HeaderValue;
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use model::{Error, Result};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::client::Response;

const PIPE_BYTES: usize = 4096;

impl Response {
    /// The first spelling of each header, by its name in lower case. The client must have `keeps_header_case`.
    ///
    /// hyper keeps the spellings in an extension that it does not export, and uses them only to forward the headers. So
    /// this has it write them to a pipe in memory.
    pub(crate) async fn spellings(&self) -> Result<BTreeMap<String, String>> {
        // The length of the body is a valid value of every header. Without a body, hyper would drop Transfer-Encoding.
        let mut request = http::Request::new(Full::new(Bytes::from_static(b"-")));
        request
            .headers_mut()
            .extend(self.headers.keys().map(|name| (name.clone(), HeaderValue::from(1_u16))));
        *request.extensions_mut() = self.extensions.clone();
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        let (mut sender, connection) = http1::handshake(TokioIo::new(near)).await.map_err(Error::internal)?;
        let _unanswered = sender.send_request(request);
        let read = async {
            let (mut lines, mut spellings) = (BufReader::new(far).lines(), BTreeMap::new());
            while let Some(line) =
                lines.next_line().await.map_err(Error::internal)?.filter(|line| !line.is_empty())
            {
                spellings.extend(
                    line.split_once(':').map(|(name, _)| (name.to_ascii_lowercase(), name.to_owned())),
                );
            }
            Ok(spellings)
        };
        // The connection ends when its reader drops the pipe.
        tokio::join!(connection, read).1
    }
}
