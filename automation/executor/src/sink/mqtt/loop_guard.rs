//! Finds configurations that would publish into their own source.

use std::net::IpAddr;

use model::mqtt::Filter;
use model::template::Piece;

/// Whether `host` and `port` name the listener at `listener`, as far as that is known without DNS.
pub(super) fn is_listener(host: &str, port: u16, listener: &str) -> bool {
    let Some((other, other_port)) = listener.rsplit_once(':') else { return false };
    let [host, other] = [host, other].map(|name| name.trim_matches(['[', ']']).trim_end_matches('.'));
    let is_same = host.eq_ignore_ascii_case(other) || ip(host).is_some_and(|host| Some(host) == ip(other));
    let is_alias = (is_any_local(host) && is_local(other)) || (is_local(host) && is_any_local(other));
    other_port.parse() == Ok(port) && (is_same || is_alias)
}

fn ip(name: &str) -> Option<IpAddr> {
    name.parse().ok().map(|address: IpAddr| address.to_canonical())
}

/// Whether `name` stands for more than one address of the local host.
fn is_any_local(name: &str) -> bool {
    name.eq_ignore_ascii_case("localhost") || ip(name).is_some_and(|address| address.is_unspecified())
}

fn is_local(name: &str) -> bool {
    is_any_local(name) || ip(name).is_some_and(|address| address.is_loopback())
}

/// Whether the template can give a topic that one of `filters` matches, for a message that one of them matches.
pub(super) fn can_match(template: &[Piece], filters: &[Filter]) -> bool {
    filters.iter().any(|source| {
        let pattern = pattern(template, source);
        filters.iter().any(|filter| overlaps(&pattern, filter))
    })
}

/// The template with `+` for any text within a level, and `#` for any text.
fn pattern(pieces: &[Piece], source: &Filter) -> String {
    // `a/#` also matches `a`.
    let topic = source.as_str().replace("/#", "#");
    let parts = pieces.iter().map(|piece| match piece {
        Piece::Literal(text) => text,
        Piece::Variable(name) if name == "topic" => &topic,
        Piece::Variable(_) | Piece::Field(_) => "+",
    });
    parts.collect()
}

fn overlaps(pattern: &str, filter: &Filter) -> bool {
    let mut levels = pattern.split('/');
    for wanted in filter.as_str().split('/') {
        let Some(level) = levels.next() else { return wanted == "#" };
        let (prefix, suffix) = (level.split(['+', '#']).next(), level.rsplit(['+', '#']).next());
        let has_prefix = wanted == "+" || wanted.starts_with(prefix.unwrap_or_default());
        if wanted == "#" || level.contains('#') {
            return wanted == "#" || has_prefix;
        }
        let has_ends = level.contains('+') && has_prefix && wanted.ends_with(suffix.unwrap_or_default());
        if wanted != "+" && wanted != level && !has_ends {
            return false;
        }
    }
    levels.next().is_none()
}

#[cfg(test)]
mod tests {
    use model::template::parse;

    use super::*;

    #[test]
    fn a_listener_is_recognized_under_its_usual_names() {
        for (host, listener) in [
            ("127.0.0.1", "127.0.0.1:7"),
            ("LOCALHOST", "127.0.0.1:7"),
            ("127.0.0.1", "localhost:7"),
            ("127.0.0.2", "0.0.0.0:7"),
            ("0.0.0.0", "127.0.0.1:7"),
            ("::ffff:127.0.0.1", "127.0.0.1:7"),
            ("::1", "[::]:7"),
            ("Node1.example.", "node1.example:7"),
        ] {
            assert!(is_listener(host, 7, listener), "{host} {listener}");
            assert!(!is_listener(host, 8, listener), "{host} {listener}");
        }
        for (host, listener) in [("127.0.0.2", "127.0.0.1:7"), ("broker.example", "0.0.0.0:7")] {
            assert!(!is_listener(host, 7, listener), "{host} {listener}");
        }
    }

    #[test]
    fn only_a_topic_that_can_match_a_filter_is_a_loop() {
        for (filters, loops, others) in [
            ("in/#", "${topic} in in/x $[a]/x i$[a] ${topic}/x", "out out/${topic} x$[a]/b"),
            ("in/+", "${topic} in/${clientId} ${topic}x", "${topic}/out in out/${topic} in/$[a]/$[b]"),
            ("a/b out/+/b", "out/${topic} a/b $[x]/$[y]", "${topic}/c a/$[x]c"),
            ("+/#", "out x/${topic}", ""),
        ] {
            let filters: Vec<Filter> = filters.split(' ').map(|filter| filter.parse().unwrap()).collect();
            for template in loops.split(' ') {
                assert!(can_match(&parse(template).unwrap(), &filters), "{template} {filters:?}");
            }
            for template in others.split_whitespace() {
                assert!(!can_match(&parse(template).unwrap(), &filters), "{template} {filters:?}");
            }
        }
    }
}
