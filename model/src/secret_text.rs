//! Recognizes SQL text that a history must not keep. It looks at words, so that mistyped statements are found too.

/// Whether `script` may contain a password, or one of its `statements` a device's token, an integration's settings or
/// a rule chain. The caller leaves out the statements that only read.
pub fn holds_credentials(script: &str, statements: impl IntoIterator<Item = impl AsRef<str>>) -> bool {
    has_word(script, "pass") || statements.into_iter().any(|text| sets_credentials(text.as_ref()))
}

fn sets_credentials(text: &str) -> bool {
    let has = |word: &str| has_word(text, word);
    let is_integration = has("integration") || (has("type") && has("from"));
    let has_settings = is_integration && (has("with") || has("set") || has("json"));
    let has_token = has("token") && (has("mqtt") || has("device"));
    let has_chain = (has("rule") || has("chain")) && (has("json") || text.contains('{'));
    has_settings || has_token || has_chain || (has("set") && has("password"))
}

/// Whether `text` contains the word `wanted`, in any case.
#[must_use]
pub fn has_word(text: &str, wanted: &str) -> bool {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word.eq_ignore_ascii_case(wanted))
}
