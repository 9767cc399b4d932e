//! Carries the requests of groups from a broker to an mnode leader that has no listener.
//!
//! A forwarded request has these fields in Kafka's classic encoding, and its reply is the body of the response:
//!
//! ```text
//! i16 key   i16 version   string client id   string user   string peer   string host   i32 port   body
//! ```
//!
//! It is sent again after a failover. That is as safe as a client's own retry.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use mnode::KafkaAddress;
use model::{Code, Error, Result, VgroupId};
use routing::{LeaderHandler, LeaderService, MNODE_GROUP};

use super::registry::Groups;
use crate::api::Api;
use crate::brokers::{self, Brokers};
use crate::codec::{Decoded, Malformed, Reader, Writer};
use crate::request::{Client, Request};

#[derive(Debug, PartialEq, Eq)]
struct Forwarded<'a> {
    api: Api,
    version: i16,
    client_id: &'a str,
    /// The broker has checked the login, and that its session is open.
    user: &'a str,
    peer: SocketAddr,
    /// Of the broker.
    address: KafkaAddress,
    body: &'a [u8],
}

impl<'a> Forwarded<'a> {
    fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.i16(self.api as i16).i16(self.version).string(self.client_id).string(self.user);
        out.string(&self.peer.to_string()).string(&self.address.host).i32(self.address.port.into());
        out.raw(self.body);
        out.buffer.into()
    }

    fn decode(message: &'a [u8]) -> Decoded<Self> {
        let mut r = Reader::new(message);
        let (api, version) = (Api::of_key(r.i16()?), r.i16()?);
        let api = api.filter(|api| api.versions().contains(&version));
        Ok(Self {
            api: api.ok_or(Malformed("the request or its version is not supported"))?,
            version,
            client_id: r.string()?,
            user: r.string()?,
            peer: r.string()?.parse().map_err(|_| Malformed("the peer is no socket address"))?,
            address: KafkaAddress {
                host: r.string()?.to_owned(),
                port: u16::try_from(r.i32()?).map_err(|_| Malformed("the port is out of range"))?,
            },
            body: r.rest(),
        })
    }
}

impl Groups {
    /// The body of the leader's response. With `None`, this node answers, and says NOT_COORDINATOR unless it leads.
    pub(super) async fn forward(&self, request: &Request) -> Option<Bytes> {
        if !brokers::forwards_groups(&self.engine) {
            return None;
        }
        let client = &*request.client;
        // Clients join the lists of all brokers.
        if request.api == Api::ListGroups && !Brokers::new(client).is_coordinator() {
            return None;
        }
        let message = Forwarded {
            api: request.api,
            version: request.version,
            client_id: &request.client_id,
            user: &client.session.user,
            peer: client.peer,
            address: client.address.clone(),
            body: &request.body,
        }
        .encode();
        let attempt = || Ok::<_, Error>(message.clone());
        let response = self.leaders.call(LeaderService::KafkaGroups, VgroupId(MNODE_GROUP), &attempt).await;
        response.inspect_err(|error| tracing::debug!(%error, "cannot forward a Kafka group request")).ok()
    }
}

#[async_trait]
impl LeaderHandler for Groups {
    async fn answer(&self, _: VgroupId, message: Bytes) -> Result<Bytes> {
        let engine = &self.engine;
        engine.mnode().kafka_term()?;
        let Forwarded { api, version, client_id, user, peer, address, body } =
            Forwarded::decode(&message).map_err(invalid)?;
        let credential_version = engine.metadata().user(user).map(|user| user.credential_version);
        let session =
            engine.owner_session(user, credential_version.ok_or_else(|| Error::of(Code::AuthFailure))?);
        let client = Arc::new(Client { engine: Arc::clone(engine), session, peer, address });
        let memory = engine.reserve_request(message.len()).await?;
        let (client_id, body) = (client_id.to_owned(), message.slice_ref(body));
        let request = Request { api, version, client_id, body, client, memory };
        let mut out = Writer { is_flexible: api.is_flexible(version), ..Writer::default() };
        self.handle_here(&request, &mut out).await.map_err(invalid)?;
        Ok(out.buffer.into())
    }
}

fn invalid(Malformed(reason): Malformed) -> Error {
    Error::with(Code::BadRequest, format_args!("forwarded Kafka request: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_request_keeps_its_layout_and_a_truncated_one_is_refused() {
        let forwarded = Forwarded {
            api: Api::Heartbeat,
            version: 3,
            client_id: "c",
            user: "ann",
            peer: "[::1]:5".parse().unwrap(),
            address: KafkaAddress { host: "h".into(), port: 258 },
            body: b"body",
        };
        let message = forwarded.encode();
        assert_eq!(message, b"\0\x0c\0\x03\0\x01c\0\x03ann\0\x07[::1]:5\0\x01h\0\0\x01\x02body"[..]);
        assert_eq!(Forwarded::decode(&message), Ok(forwarded));
        for end in 0..message.len() - b"body".len() {
            assert!(Forwarded::decode(&message[..end]).is_err(), "{end}");
        }
    }
}
