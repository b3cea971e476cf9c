//! Decodes outside data so that a struct takes its fields only by name.
//!
//! serde's derived decoders also take a struct from an array, field by field. A JSON Patch of two steps would then pass for
//! `{"from": .., "to": ..}`. serde has no switch for that, so this wraps the decoder of any format, at every depth.
//!
//! It cannot reach into an untagged enum or a flattened field, because serde decodes those from a copy.

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use std::fmt;

/// Reads as `T` does, but refuses an array in place of a struct: `let ByName(save) = serde_json::from_slice(json)?`.
pub struct ByName<T>(pub T);

/// Passes each call on to a part of serde, and wraps the parts that the call hands over.
struct Wrapped<T>(T);

/// The visitor of a struct, without its method for arrays.
struct Fields<V>(V);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ByName<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        T::deserialize(Wrapped(from)).map(Self)
    }
}

macro_rules! pass_visitor {
    ($($method:ident($($name:ident: $kind:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($name: $kind,)* visitor: V) -> Result<V::Value, Self::Error> {
            self.0.$method($($name,)* Wrapped(visitor))
        }
    )*};
}

macro_rules! pass_value {
    ($($method:ident($($name:ident: $kind:ty)?))*) => {$(
        fn $method<E: Error>(self, $($name: $kind)?) -> Result<V::Value, E> {
            self.0.$method($($name)?)
        }
    )*};
}

macro_rules! pass_part {
    ($($method:ident($part:ident))*) => {$(
        fn $method<P: $part<'de>>(self, part: P) -> Result<V::Value, P::Error> {
            self.0.$method(Wrapped(part))
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Wrapped<D> {
    type Error = D::Error;

    pass_visitor! {
        deserialize_any() deserialize_bool() deserialize_char() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_option() deserialize_unit() deserialize_seq() deserialize_map()
        deserialize_identifier() deserialize_ignored_any() deserialize_tuple(length: usize)
        deserialize_unit_struct(name: &'static str) deserialize_newtype_struct(name: &'static str)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_struct(name, fields, Fields(visitor))
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Fields<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("named fields")
    }

    pass_part! { visit_map(MapAccess) }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Wrapped<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    // serde's defaults widen the other numbers to these, and turn a character into a string.
    pass_value! {
        visit_bool(value: bool) visit_f64(value: f64) visit_none() visit_unit()
        visit_i64(value: i64) visit_i128(value: i128) visit_u64(value: u64) visit_u128(value: u128)
        visit_str(value: &str) visit_borrowed_str(value: &'de str) visit_string(value: String)
        visit_bytes(value: &[u8]) visit_borrowed_bytes(value: &'de [u8]) visit_byte_buf(value: Vec<u8>)
    }

    pass_part! {
        visit_some(Deserializer) visit_newtype_struct(Deserializer)
        visit_seq(SeqAccess) visit_map(MapAccess) visit_enum(EnumAccess)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Wrapped<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(Wrapped(from))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Wrapped<A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.0.next_element_seed(Wrapped(seed))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Wrapped<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.0.next_key_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(Wrapped(seed))
    }
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for Wrapped<A> {
    type Error = A::Error;
    type Variant = Wrapped<A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, content) = self.0.variant_seed(seed)?;
        Ok((name, Wrapped(content)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Wrapped<A> {
    type Error = A::Error;

    pass_visitor! { tuple_variant(length: usize) }

    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(Wrapped(seed))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        self.0.struct_variant(fields, Fields(visitor))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Point {
        x: u8,
    }

    #[derive(Debug, PartialEq, serde::Deserialize)]
    enum Shape {
        Dot(Point),
        Ring { radius: f32 },
        Blank,
    }

    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Drawing<'a> {
        title: &'a str,
        origin: Option<Point>,
        layers: BTreeMap<String, Vec<Shape>>,
    }

    const DRAWING: &str = r#"{"title": "a", "origin": {"x": 1}, "layers": {"top": [{"Dot": {"x": 2}}, {"Ring": {"radius": 0.5}}, "Blank"]}}"#;

    #[test]
    fn named_fields_read_as_without_it() {
        let ByName::<Drawing>(drawing) = serde_json::from_str(DRAWING).unwrap();
        assert_eq!(drawing, serde_json::from_str(DRAWING).unwrap());
    }

    #[test]
    fn array_in_place_of_a_struct_is_refused_at_any_depth() {
        for text in [
            r#"["a", null, {}]"#.to_owned(),
            DRAWING.replace(r#"{"x": 1}"#, "[1]"),
            DRAWING.replace(r#"{"x": 2}"#, "[2]"),
            DRAWING.replace(r#"{"radius": 0.5}"#, "[0.5]"),
        ] {
            assert!(serde_json::from_str::<Drawing>(&text).is_ok(), "{text}");
            let error = serde_json::from_str::<ByName<Drawing>>(&text).err();
            assert!(error.unwrap().to_string().contains("expected named fields"));
        }
    }
}
