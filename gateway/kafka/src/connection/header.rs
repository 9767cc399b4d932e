//! The headers of a request and of its response.

use bytes::Bytes;

use crate::api::Api;
use crate::codec::{Decoded, Reader, Writer};

/// The fields that the header has in every version.
pub(crate) struct Header {
    /// `None` for a kind of request that is not supported.
    pub api: Option<Api>,
    pub version: i16,
    pub client_id: String,
    pub body: Bytes,
    correlation_id: i32,
}

impl Header {
    /// `frame` is a request without its size.
    pub fn decode(frame: &Bytes) -> Decoded<Self> {
        let mut input = Reader::new(frame);
        let (api, version, correlation_id) = (Api::of_key(input.i16()?), input.i16()?, input.i32()?);
        let client_id = input.nullable_string()?.unwrap_or_default().to_owned();
        // The client's id has the classic layout in every version.
        let mut input = Reader::with_layout(input.rest(), is_flexible(api, version));
        input.tags()?;
        Ok(Self { api, version, client_id, body: frame.slice_ref(input.rest()), correlation_id })
    }

    /// The kind of the request, if its version is supported. ApiVersions has an answer in every version.
    pub fn supported(&self) -> Option<Api> {
        self.api.filter(|api| *api == Api::Versions || api.versions().contains(&self.version))
    }

    /// The start of the response. Its size is filled in when it is sent.
    pub fn response(&self) -> Writer {
        let mut out = Writer { is_flexible: is_flexible(self.api, self.version), ..Writer::default() };
        out.i32(0).i32(self.correlation_id).tags();
        out
    }
}

fn is_flexible(api: Option<Api>, version: i16) -> bool {
    api.is_some_and(|api| api.is_flexible(version))
}
