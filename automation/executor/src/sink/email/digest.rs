//! The subject and the text of an e-mail for one or more messages.

/// The size of the text. The messages share it equally, so that a large one cannot make the server refuse the others.
const TEXT_BYTES_MAX: usize = 4 << 20;
const SUBJECT_BYTES_MAX: usize = 250;

/// What the templates give for one message.
pub(super) struct Entry {
    pub subject: String,
    pub text: String,
}

/// Has the subject of the first entry, and the text of each. `None` without entries.
pub(super) fn digest(entries: &[Entry]) -> Option<Entry> {
    let (first, others) = entries.split_first()?;
    let mut subject = shortened(&first.subject, SUBJECT_BYTES_MAX);
    if !others.is_empty() {
        subject = format!("{subject} (and {} more)", others.len());
    }
    let share = TEXT_BYTES_MAX / entries.len();
    let texts = Vec::from_iter(entries.iter().map(|entry| plain(&shortened(entry.text.trim_end(), share))));
    let separator = if texts.iter().any(|text| text.contains('\n')) { "\n\n" } else { "\n" };
    Some(Entry { subject, text: texts.join(separator) })
}

fn shortened(text: &str, bytes_max: usize) -> String {
    let (kept, rest) = text.split_at(text.floor_char_boundary(bytes_max));
    if rest.is_empty() { kept.to_owned() } else { format!("{kept}...") }
}

/// Some servers take a lone CR for the end of a line, so that a dot after it would end the e-mail.
fn plain(text: &str) -> String {
    text.replace("\r\n", "\n").replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(texts: &[&str]) -> Entry {
        let entry = |text: &&str| Entry { subject: (*text).to_owned(), text: (*text).to_owned() };
        digest(&Vec::from_iter(texts.iter().map(entry))).unwrap()
    }

    #[test]
    fn a_digest_has_the_first_subject_and_every_text() {
        assert_eq!(of(&["a"]).subject, "a");
        let Entry { subject, text } = of(&["a", "b\n", "c"]);
        assert_eq!((subject.as_str(), text.as_str()), ("a (and 2 more)", "a\nb\nc"));
        assert_eq!(of(&["a\r\nb", "c\r.\r\0d"]).text, "a\nb\n\nc .  d");
    }

    #[test]
    fn a_long_message_is_shortened_and_leaves_the_others_whole() {
        let Entry { subject, text } = of(&[&"ö".repeat(TEXT_BYTES_MAX), "b"]);
        assert_eq!(subject, format!("{}... (and 1 more)", "ö".repeat(SUBJECT_BYTES_MAX / 2)));
        assert!(text.len() < TEXT_BYTES_MAX && text.ends_with("ö...\nb"));
    }
}
