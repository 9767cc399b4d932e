//! Recognizes SQL text that a history must not keep. It looks at words, so that mistyped statements are found too.

/// Whether `script` may contain a password, or one of its `statements` a device's token, the settings of an integration or
/// a source, or a rule chain. The caller leaves out the statements that only read.
pub fn holds_credentials(script: &str, statements: impl IntoIterator<Item = impl AsRef<str>>) -> bool {
    has_word(script, "pass") || statements.into_iter().any(|text| sets_credentials(text.as_ref()))
}

fn sets_credentials(text: &str) -> bool {
    let has = |word: &str| has_word(text, word);
    let is_source = is_about_source(text) || (has("type") && has("with") && has("into"));
    let is_integration = is_source || has("integration") || (has("type") && has("from"));
    let has_settings = is_integration && (has("with") || has("set") || has("json"));
    let has_token = has("token") && (has("mqtt") || has("device"));
    let has_chain = (has("rule") || has("chain")) && (has("json") || text.contains('{'));
    has_settings || has_token || has_chain || (has("set") && has("password"))
}

/// `source` is also a common name for a column, so it counts only after a verb.
fn is_about_source(text: &str) -> bool {
    words(text).zip(words(text).skip(1)).any(|(verb, noun)| {
        noun.eq_ignore_ascii_case("source")
            && ["create", "alter", "check"].iter().any(|known| known.eq_ignore_ascii_case(verb))
    })
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// Whether `text` contains the word `wanted`, in any case.
#[must_use]
pub fn has_word(text: &str, wanted: &str) -> bool {
    words(text).any(|word| word.eq_ignore_ascii_case(wanted))
}
