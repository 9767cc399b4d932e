//! A deserializer that invents values, and notes the fields and variants that a type asks for.
//!
//! The crate serde-reflection works the same way. It needs a distinct name for each type, and a call for each nested enum,
//! which private enums rule out.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use serde::de::value::{Error, U32Deserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::newer::PROTOBUF;

const DEPTH_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Trace {
    /// The value of every string.
    text: &'static str,
    /// The variants and JSON fields to leave out, as `Type::Name`.
    newer: Vec<&'static str>,
    is_json: bool,
    /// One for each root, struct and variant.
    lines: BTreeSet<String>,
    /// The type of the value that was read last.
    shape: String,
    /// For each enum, the number of its variants that are explored with everything in them.
    explored: BTreeMap<&'static str, usize>,
    /// How often this pass has met an enum with variants left to explore.
    unfinished: usize,
    /// The structs and enums that are being read.
    open: Vec<&'static str>,
    /// Set inside a recursive type or a newer field. Values are then as small as possible, and nothing is noted.
    is_muted: bool,
}

impl Trace {
    pub(super) fn new(text: &'static str, newer: Vec<&'static str>) -> Self {
        Self { text, newer, ..Self::default() }
    }

    /// Reads a `T` until every variant in it was seen. Returns the values that held something new.
    pub(super) fn explore<T: DeserializeOwned>(&mut self, label: &str, is_json: bool) -> Vec<T> {
        self.is_json = is_json;
        let mut values = Vec::new();
        loop {
            let known = self.lines.len();
            self.unfinished = 0;
            let value = T::deserialize(&mut *self).map_err(|error| format!("{label}: {error}")).unwrap();
            self.lines.insert(format!("{label} = {}", self.shape));
            if self.lines.len() > known {
                values.push(value);
            }
            if self.unfinished == 0 {
                return values;
            }
        }
    }

    pub(super) fn into_lines(self) -> BTreeSet<String> {
        self.lines
    }

    fn is_newer(&self, container: &str, member: &str) -> bool {
        self.newer.iter().any(|newer| newer.split_once("::") == Some((container, member)))
    }

    /// Reads a struct or an enum. `read` leaves the description of its content in `shape`.
    fn container<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.open.len() >= DEPTH_MAX {
            return Err(Error::custom(format_args!("the first variant of {name} is recursive")));
        }
        let (key, was_muted) = (type_name::<T>(), self.is_muted);
        self.is_muted |= self.open.contains(&key);
        self.open.push(key);
        let value = read(self)?;
        self.open.pop();
        let name = with_arguments(name, key);
        if !self.is_muted {
            self.lines.insert(format!("{name}{}", self.shape));
        }
        (self.shape, self.is_muted) = (name, was_muted);
        Ok(value)
    }

    /// Reads `count` values, and puts their types between `open` and `close`.
    fn list<'de, V: Visitor<'de>>(
        &mut self,
        count: usize,
        (open, close): (&str, &str),
        visitor: V,
    ) -> Result<V::Value, Error> {
        let mut items = Items { trace: self, is_newer: vec![false; count], shapes: Vec::new() };
        let value = visitor.visit_seq(&mut items)?;
        let shape = format!("{open}{}{close}", items.shapes.join(", "));
        self.shape = shape;
        Ok(value)
    }

    fn fields<'de, V: Visitor<'de>>(
        &mut self,
        container: &str,
        names: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let is_newer = names.iter().map(|name| self.is_json && self.is_newer(container, name)).collect();
        let mut items = Items { trace: self, is_newer, shapes: Vec::new() };
        let value = visitor.visit_seq(&mut items)?;
        let Items { is_newer, shapes, .. } = items;
        let fields = names.iter().zip(shapes).zip(is_newer).filter(|(_, is_newer)| !is_newer);
        let fields = Vec::from_iter(fields.map(|((name, shape), _)| format!("{name}: {shape}")));
        self.shape = format!(" {{ {} }}", fields.join(", "));
        Ok(value)
    }

    /// Reads the first variant that is not explored yet.
    fn variant<'de, V: Visitor<'de>>(
        &mut self,
        name: &'static str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let key = type_name::<V::Value>();
        let frozen = (0_u32..).zip(variants).filter(|(_, variant)| !self.is_newer(name, variant));
        let (messages, frozen): (Vec<_>, Vec<_>) =
            frozen.partition(|(_, variant)| PROTOBUF.contains(&format!("{name}::{variant}").as_str()));
        self.lines
            .extend(messages.iter().map(|(index, variant)| format!("{name} {index:02} {variant}(Protobuf)")));
        let explored = self.explored.get(key).copied().unwrap_or(0);
        let next = frozen.get(explored).filter(|_| !self.is_muted);
        let &(index, variant) = next.or(frozen.first()).ok_or_else(|| Error::custom("no variant"))?;
        let unfinished = self.unfinished;
        let value = visitor.visit_enum(Variant { trace: self, name, index })?;
        if next.is_some() {
            let explored = explored + usize::from(self.unfinished == unfinished);
            self.explored.insert(key, explored);
            self.unfinished += usize::from(explored < frozen.len());
        }
        self.shape = format!(" {index:02} {variant}{}", self.shape);
        Ok(value)
    }
}

/// `name` with the generic arguments in `path`. Modules are left out, so that a type can move.
fn with_arguments(name: &str, path: &str) -> String {
    let arguments = path.find('<').map_or("", |start| &path[start..]);
    let parts = arguments.split_inclusive(['<', '>', '(', ')', '[', ']', ',', ';', ' ']);
    std::iter::once(name).chain(parts.filter_map(|part| part.rsplit("::").next())).collect()
}

macro_rules! primitives {
    ($($method:ident $visit:ident $shape:literal $value:expr;)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.shape = $shape.to_owned();
            visitor.$visit($value)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Trace {
    type Error = Error;

    // The wider numbers take two bytes as a varint.
    primitives! {
        deserialize_bool visit_bool "bool" true;
        deserialize_u8 visit_u8 "u8" 1;
        deserialize_u16 visit_u16 "u16" 300;
        deserialize_u32 visit_u32 "u32" 301;
        deserialize_u64 visit_u64 "u64" 302;
        deserialize_u128 visit_u128 "u128" 303;
        deserialize_i8 visit_i8 "i8" -1;
        deserialize_i16 visit_i16 "i16" -300;
        deserialize_i32 visit_i32 "i32" -301;
        deserialize_i64 visit_i64 "i64" -302;
        deserialize_i128 visit_i128 "i128" -303;
        deserialize_f32 visit_f32 "f32" 1.5;
        deserialize_f64 visit_f64 "f64" 2.5;
        deserialize_char visit_char "char" 'c';
        deserialize_bytes visit_borrowed_bytes "bytes" b"b";
        deserialize_byte_buf visit_borrowed_bytes "bytes" b"b";
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.shape = "string".to_owned();
        visitor.visit_borrowed_str(self.text)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.shape = "()".to_owned();
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_muted {
            return visitor.visit_none();
        }
        let value = visitor.visit_some(&mut *self)?;
        self.shape.push('?');
        Ok(value)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let count = usize::from(!self.is_muted);
        self.list(count, ("[", "]"), visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let is_newer = vec![false; if self.is_muted { 0 } else { 2 }];
        let mut items = Items { trace: &mut *self, is_newer, shapes: Vec::new() };
        let value = visitor.visit_map(&mut items)?;
        let shape = format!("{{{}}}", items.shapes.join(": "));
        self.shape = shape;
        Ok(value)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Error> {
        self.list(count, ("(", ")"), visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.container(name, |trace| {
            let value = visitor.visit_newtype_struct(&mut *trace)?;
            trace.shape = format!("({})", trace.shape);
            Ok(value)
        })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.container(name, |trace| trace.list(count, ("(", ")"), visitor))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.container(name, |trace| trace.fields(name, fields, visitor))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.container(name, |trace| trace.variant(name, variants, visitor))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom(format_args!("{} has no fixed shape", type_name::<V::Value>())))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.is_json
    }
}

/// The elements of a sequence, the fields of a struct, or the key and the value of a map.
struct Items<'a> {
    trace: &'a mut Trace,
    /// One for each item.
    is_newer: Vec<bool>,
    /// The types of the items so far.
    shapes: Vec<String>,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(&is_newer) = self.is_newer.get(self.shapes.len()) else { return Ok(None) };
        let was_muted = self.trace.is_muted;
        self.trace.is_muted |= is_newer;
        let value = seed.deserialize(&mut *self.trace)?;
        self.trace.is_muted = was_muted;
        self.shapes.push(take(&mut self.trace.shape));
        Ok(Some(value))
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.next_element_seed(seed)?.ok_or_else(|| Error::custom("a value has no key"))
    }
}

struct Variant<'a> {
    trace: &'a mut Trace,
    /// That of the enum.
    name: &'static str,
    index: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(U32Deserializer::<Error>::new(self.index))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.trace.shape.clear();
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        let value = seed.deserialize(&mut *self.trace)?;
        self.trace.shape = format!("({})", self.trace.shape);
        Ok(value)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Error> {
        self.trace.list(count, ("(", ")"), visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.trace.fields(self.name, fields, visitor)
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Root {
        tree: Tree,
        added: Option<Leaf>,
    }

    #[derive(Serialize, Deserialize)]
    enum Tree {
        Empty,
        Branch { children: Vec<Tree>, leaves: BTreeMap<String, Result<Leaf, u8>> },
        Appended(i64, bool),
    }

    #[derive(Serialize, Deserialize)]
    enum Leaf {
        Number(u32),
        Text(String),
    }

    const LINES: [&str; 9] = [
        "Leaf 00 Number(u32)",
        "Leaf 01 Text(string)",
        "Result<Leaf, u8> 00 Ok(Leaf)",
        "Result<Leaf, u8> 01 Err(u8)",
        "Root { tree: Tree, added: Leaf? }",
        "Tree 00 Empty",
        "Tree 01 Branch { children: [Tree], leaves: {string: Result<Leaf, u8>} }",
        "Tree 02 Appended(i64, bool)",
        "root = Root",
    ];

    fn lines(newer: &[&'static str], is_json: bool) -> Vec<String> {
        let mut trace = Trace::new("a", newer.to_vec());
        trace.explore::<Root>("root", is_json);
        Vec::from_iter(trace.into_lines())
    }

    #[test]
    fn every_nested_variant_is_found_despite_recursion() {
        assert_eq!(lines(&[], false), LINES);
    }

    #[test]
    fn a_listed_variant_is_left_out_and_still_moves_those_behind_it() {
        let found = lines(&["Tree::Branch"], false);
        assert!(!found.iter().any(|line| line.contains("Branch") || line.contains("Result")), "{found:?}");
        assert!(found.iter().any(|line| line == "Tree 02 Appended(i64, bool)"), "{found:?}");
    }

    #[test]
    fn only_json_can_gain_a_field() {
        assert_eq!(lines(&["Root::added"], false), LINES);
        assert!(lines(&["Root::added"], true).iter().any(|line| line == "Root { tree: Tree }"));
    }
}
