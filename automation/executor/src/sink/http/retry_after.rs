//! Reads how long a server wants no further request (RFC 9110, section 10.2.3).

use std::time::Duration;

use chrono::{DateTime, NaiveDateTime, Utc};
use http::header::{DATE, RETRY_AFTER};
use http::{HeaderMap, StatusCode};

/// A wrong header must not stop the delivery for longer than this.
const PAUSE_MAX: Duration = Duration::from_mins(15);
/// The current form of an HTTP date, and the two obsolete ones that a recipient must accept.
const DATE_FORMATS: [&str; 3] =
    ["%a, %d %b %Y %H:%M:%S GMT", "%A, %d-%b-%y %H:%M:%S GMT", "%a %b %e %H:%M:%S %Y"];

/// A date counts from the response's own `Date`, so that the clocks need not agree, or else from `now`.
pub(super) fn pause(status: StatusCode, headers: &HeaderMap, now: DateTime<Utc>) -> Option<Duration> {
    if !matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
        return None;
    }
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    // Some chat services send a fraction.
    let seconds = match text.parse::<f64>() {
        Ok(seconds) => seconds,
        Err(_) => {
            let sent = headers.get(DATE).and_then(|value| date(value.to_str().ok()?));
            (date(text)? - sent.unwrap_or(now)).as_seconds_f64()
        }
    };
    (seconds > 0.0).then(|| Duration::from_secs_f64(seconds.min(PAUSE_MAX.as_secs_f64())))
}

fn date(text: &str) -> Option<DateTime<Utc>> {
    DATE_FORMATS.iter().find_map(|format| Some(NaiveDateTime::parse_from_str(text, format).ok()?.and_utc()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_and_dates_are_read_and_limited() {
        let now = date("Sun, 06 Nov 1994 08:49:00 GMT").unwrap();
        let pause_ms = |status: u16, value: &str, sent: Option<&str>| {
            let mut headers = HeaderMap::new();
            headers.insert(RETRY_AFTER, value.parse().unwrap());
            headers.extend(sent.map(|sent| (DATE, sent.parse::<http::HeaderValue>().unwrap())));
            pause(StatusCode::from_u16(status).unwrap(), &headers, now).map(|pause| pause.as_millis())
        };
        for (value, expected) in [
            ("40", Some(40_000)),
            ("1.5", Some(1500)),
            ("1e400", Some(900_000)),
            ("Sun, 06 Nov 1994 08:49:37 GMT", Some(37_000)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", Some(37_000)),
            ("Sun Nov  6 08:49:37 1994", Some(37_000)),
            ("Sun, 06 Nov 1994 08:48:00 GMT", None),
            ("-1", None),
            ("NaN", None),
            ("soon", None),
        ] {
            assert_eq!(pause_ms(429, value, None), expected, "{value}");
        }
        let sent = Some("Sun, 06 Nov 1994 09:00:00 GMT");
        assert_eq!(pause_ms(503, "Sun, 06 Nov 1994 09:00:05 GMT", sent), Some(5000));
        assert_eq!(pause_ms(200, "40", None), None);
    }
}
