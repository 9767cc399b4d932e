//! Reads the common name of a client certificate that rustls has verified.

use tokio_rustls::rustls::pki_types::CertificateDer;

const COMMON_NAME_OID: &[u8] = &[0x55, 0x04, 0x03];
/// UTF8String, PrintableString, TeletexString and IA5String.
const TEXT_TAGS: [u8; 4] = [0x0C, 0x13, 0x14, 0x16];

/// The CN of the subject. A subject with several names no device.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    subject_common_name(certificate.subject()).map(str::to_owned)
}

/// A subject is a sequence of sets of pairs of type and value (RFC 5280, section 4.1.2.4).
fn subject_common_name(subject: &[u8]) -> Option<&str> {
    let mut names = elements(subject).flat_map(|(_, set)| elements(set)).filter_map(|(_, pair)| {
        let mut fields = elements(pair);
        fields.next().filter(|(_, oid)| *oid == COMMON_NAME_OID).and_then(|_| fields.next())
    });
    let (tag, name) = names.next().filter(|_| names.next().is_none())?;
    str::from_utf8(name).ok().filter(|_| TEXT_TAGS.contains(&tag))
}

/// The tag and contents of consecutive DER elements. webpki refuses certificates that need longer lengths.
fn elements(mut der: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, length, rest) = match der {
            [tag, length @ 0..=0x7F, rest @ ..] | [tag, 0x81, length, rest @ ..] => {
                (tag, u16::from(*length), rest)
            }
            [tag, 0x82, high, low, rest @ ..] => (tag, u16::from_be_bytes([*high, *low]), rest),
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length.into())?;
        der = rest;
        Some((*tag, contents))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_common_name_counts() {
        let organization = b"\x31\x0a\x30\x08\x06\x03\x55\x04\x0a\x0c\x01o".as_slice();
        let name = b"\x31\x0b\x30\x09\x06\x03\x55\x04\x03\x13\x02d1".as_slice();
        let subject = [organization, name].concat();
        assert_eq!(subject_common_name(&subject), Some("d1"));
        assert_eq!(subject_common_name(&[name, name].concat()), None);
        assert!((0..subject.len()).all(|end| subject_common_name(&subject[..end]).is_none()));
    }
}
