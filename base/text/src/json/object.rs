//! Writes a row as an object.

use model::{DataType, Precision, Value};

use super::{Encoder, write_string};

/// Appends the braces, keys and commas of an object. The caller appends the values.
#[derive(Debug)]
pub struct Object<'a> {
    out: &'a mut Vec<u8>,
    is_empty: bool,
}

impl<'a> Object<'a> {
    /// Opens an object at the end of `out`.
    #[inline]
    pub fn new(out: &'a mut Vec<u8>) -> Self {
        out.push(b'{');
        Self { out, is_empty: true }
    }

    /// Opens the object of a topic's row. It starts with `tbname` if the topic names the row's table.
    #[inline]
    pub fn for_row_of(table: Option<&str>, out: &'a mut Vec<u8>) -> Self {
        let mut object = Self::new(out);
        if let Some(table) = table {
            write_string(table, object.encoded_member(r#""tbname""#));
        }
        object
    }

    /// Starts a member, and returns the buffer to which its value must be appended.
    pub fn member(&mut self, name: &str) -> &mut Vec<u8> {
        self.separate();
        write_string(name, self.out);
        self.out.push(b':');
        self.out
    }

    /// Like [`Self::member`], for a `key` that is already a JSON string.
    #[inline]
    pub fn encoded_member(&mut self, key: &str) -> &mut Vec<u8> {
        self.separate();
        self.out.extend_from_slice(key.as_bytes());
        self.out.push(b':');
        self.out
    }

    /// Closes the object.
    #[inline]
    pub fn finish(self) {
        self.out.push(b'}');
    }

    #[inline]
    fn separate(&mut self) {
        if !std::mem::take(&mut self.is_empty) {
            self.out.push(b',');
        }
    }
}

impl Encoder {
    /// An object with a member for each name and value, in order.
    pub fn row<'a>(&self, fields: impl IntoIterator<Item = (&'a str, Value, DataType, Precision)>) -> String {
        let mut out = Vec::new();
        let mut object = Object::new(&mut out);
        for (name, value, data_type, precision) in fields {
            self.write_value(&value, data_type, precision, object.member(name));
        }
        object.finish();
        // The encoder writes only UTF-8.
        String::from_utf8(out).unwrap_or_default()
    }
}
