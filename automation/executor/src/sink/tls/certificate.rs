//! Reads the parts of an X.509 certificate that webpki does not show, also in version 1 (RFC 5280, section 4.1).

use std::ops::RangeInclusive;

use pkcs8::ObjectIdentifier;
use pkcs8::der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use pkcs8::der::{Decode as _, Encode as _, Reader as _, SliceReader, Tag, Tagged as _};
use tokio_rustls::rustls::pki_types::SubjectPublicKeyInfoDer;

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

pub(super) struct Certificate<'a> {
    /// Version 1 has no extensions, and so no subjectAltName.
    pub(super) is_version_1: bool,
    /// In seconds since 1970.
    pub(super) validity: RangeInclusive<u64>,
    pub(super) common_name: Option<&'a str>,
    pub(super) public_key: SubjectPublicKeyInfoDer<'static>,
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        let signed = elements(AnyRef::from_der(der).ok()?).next()?;
        // The version is left out if it is 1, and the serial number then comes first.
        let is_version_1 = elements(signed).next()?.tag() == Tag::Integer;
        let mut fields = elements(signed).skip(if is_version_1 { 3 } else { 4 });
        let (validity, subject, public_key) = (fields.next()?, fields.next()?, fields.next()?);
        let mut times = elements(validity).map(seconds);
        Some(Self {
            is_version_1,
            validity: times.next()??..=times.next()??,
            common_name: elements(subject).flat_map(elements).find_map(common_name),
            public_key: public_key.to_der().ok()?.into(),
        })
    }

    /// Whether the common name is `host`. A leading `*` stands for one label.
    pub(super) fn has_common_name(&self, host: &str) -> bool {
        self.common_name.is_some_and(|name| match name.strip_prefix("*.") {
            Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
            None => name.eq_ignore_ascii_case(host),
        })
    }
}

/// When a DER certificate is valid, in seconds since 1970. `None` if it is malformed.
#[must_use]
pub fn certificate_validity(der: &[u8]) -> Option<RangeInclusive<u64>> {
    Certificate::parse(der).map(|certificate| certificate.validity)
}

/// The members of a sequence or a set, up to the first malformed one.
fn elements(outer: AnyRef<'_>) -> impl Iterator<Item = AnyRef<'_>> {
    let mut reader = SliceReader::new(outer.value()).ok();
    std::iter::from_fn(move || AnyRef::decode(reader.as_mut().filter(|reader| !reader.is_finished())?).ok())
}

fn seconds(time: AnyRef<'_>) -> Option<u64> {
    let utc = time.decode_as::<UtcTime>().map(|time| time.to_unix_duration());
    let since_epoch =
        utc.or_else(|_| time.decode_as::<GeneralizedTime>().map(|time| time.to_unix_duration()));
    Some(since_epoch.ok()?.as_secs())
}

fn common_name(attribute: AnyRef<'_>) -> Option<&str> {
    let mut parts = elements(attribute);
    parts.next().filter(|kind| kind.value() == COMMON_NAME.as_bytes())?;
    str::from_utf8(parts.next()?.value()).ok()
}
