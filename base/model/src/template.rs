//! The syntax of templates: `${key}` stands for a variable, and `$[path]` for a field of the payload.

/// A part of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Text that is copied.
    Literal(String),
    /// `${key}`
    Variable(String),
    /// `$[path]`
    Field(String),
}

/// Splits a template into its parts.
///
/// # Errors
/// A placeholder is empty or not closed. The text continues a sentence that starts with the template's name.
pub fn parse(text: &str) -> Result<Vec<Piece>, &'static str> {
    let (mut pieces, mut literal, mut rest) = (Vec::new(), String::new(), text);
    while let Some((before, after)) = rest.split_once('$') {
        literal.push_str(before);
        let (inner, close, piece): (_, _, fn(String) -> Piece) = if let Some(inner) = after.strip_prefix('{')
        {
            (inner, '}', Piece::Variable)
        } else if let Some(inner) = after.strip_prefix('[') {
            (inner, ']', Piece::Field)
        } else {
            literal.push('$');
            rest = after;
            continue;
        };
        let (name, after) = inner.split_once(close).ok_or("has a placeholder that is not closed")?;
        if name.is_empty() {
            return Err("has an empty placeholder");
        }
        pieces.extend([Piece::Literal(std::mem::take(&mut literal)), piece(name.to_owned())]);
        rest = after;
    }
    pieces.push(Piece::Literal(literal + rest));
    pieces.retain(|piece| !matches!(piece, Piece::Literal(text) if text.is_empty()));
    Ok(pieces)
}

/// The level that a variable such as `topic[2]` selects from an MQTT topic, counted from 0.
#[must_use]
pub fn topic_level(variable: &str) -> Option<usize> {
    variable.strip_prefix("topic[")?.strip_suffix(']')?.parse().ok()
}
