//! Finds numbers in the text of parsed JSON. QuickJS's parser rounds large integers, and reads `5.0` as `5`.

use rquickjs::{Array, Ctx, IntoJs, Object, Value};

/// A number, and the array or object that it is in.
pub(super) struct Found<'a, 'js> {
    pub(super) holder: &'a Object<'js>,
    pub(super) key: Value<'js>,
    pub(super) text: &'a str,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Index(u32),
    /// With its quotes and escapes.
    Key(&'a str),
}

/// Calls `visit` for each number of `json` whose text is `wanted`. `root` is the value of `json`, and is returned with
/// the changes that `visit` has made.
pub(super) fn visit<'js>(
    root: Value<'js>,
    json: &str,
    wanted: impl Fn(&str) -> bool,
    visit: &mut dyn FnMut(Found<'_, 'js>) -> rquickjs::Result<()>,
) -> rquickjs::Result<Value<'js>> {
    let mut cursor = Cursor { root, path: Vec::with_capacity(8), holders: Vec::new() };
    cursor.path.push(Step::Index(0));
    let (bytes, mut at, mut last_string) = (json.as_bytes(), 0, "");
    while let Some(byte) = bytes.get(at) {
        let start = at;
        at += 1;
        match byte {
            b'"' => {
                at = string_end(bytes, at);
                last_string = json.get(start..at).unwrap_or_default();
            }
            b'-' | b'0'..=b'9' => {
                while matches!(bytes.get(at), Some(b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-')) {
                    at += 1;
                }
                let text = json.get(start..at).unwrap_or_default();
                if wanted(text)
                    && let Some(found) = cursor.locate(text)?
                {
                    visit(found)?;
                }
            }
            b'{' | b'[' => cursor.path.push(Step::Index(0)),
            b'}' | b']' => {
                cursor.path.pop();
                cursor.holders.truncate(cursor.path.len());
            }
            b':' | b',' => match (byte, cursor.path.last_mut()) {
                (b':', Some(step)) => *step = Step::Key(last_string),
                (_, Some(Step::Index(index))) => *index += 1,
                _ => {}
            },
            _ => {}
        }
    }
    match cursor.holders.first() {
        Some(Some(outermost)) => outermost.get(0_u32),
        _ => Ok(cursor.root),
    }
}

/// The position after the closing quote.
fn string_end(bytes: &[u8], mut at: usize) -> usize {
    while let Some(&byte) = bytes.get(at) {
        at += if byte == b'\\' { 2 } else { 1 };
        if byte == b'"' {
            break;
        }
    }
    at
}

struct Cursor<'a, 'js> {
    root: Value<'js>,
    /// From an array around the root, which may itself be a number.
    path: Vec<Step<'a>>,
    /// What the first steps of the path are in. `None` where a later member of the same name has replaced it.
    holders: Vec<Option<Object<'js>>>,
}

impl<'js> Cursor<'_, 'js> {
    fn locate<'a>(&'a mut self, text: &'a str) -> rquickjs::Result<Option<Found<'a, 'js>>> {
        let ctx = self.root.ctx();
        if self.holders.is_empty() {
            let outermost = Array::new(ctx.clone())?;
            outermost.set(0, self.root.clone())?;
            self.holders.push(Some(outermost.into_object()));
        }
        while self.holders.len() < self.path.len() {
            let inner = match (self.holders.last(), self.path.get(self.holders.len() - 1)) {
                (Some(Some(holder)), Some(step)) => {
                    let key = step.key(ctx)?;
                    holder.get::<_, Value<'js>>(key)?.into_object()
                }
                _ => None,
            };
            self.holders.push(inner);
        }
        let (Some(Some(holder)), Some(step)) = (self.holders.last(), self.path.last()) else {
            return Ok(None);
        };
        let key = step.key(ctx)?;
        let is_there = holder.get::<_, Value<'js>>(key.clone())?.as_number() == text.parse().ok();
        Ok(is_there.then_some(Found { holder, key, text }))
    }
}

impl Step<'_> {
    fn key<'js>(self, ctx: &Ctx<'js>) -> rquickjs::Result<Value<'js>> {
        match self {
            Self::Index(index) => index.into_js(ctx),
            Self::Key(quoted) if quoted.contains('\\') => ctx.json_parse(quoted),
            Self::Key(quoted) => quoted.trim_matches('"').into_js(ctx),
        }
    }
}
