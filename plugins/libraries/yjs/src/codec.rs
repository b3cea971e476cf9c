//! Format v1, with the application's values kept as the bytes that the client wrote.
//!
//! By itself yrs would reorder the keys of objects, turn a small BigInt into a number, drop a subdocument's `meta`, and refuse
//! JSON such as `1e19`. A merge never looks at these values, so it gets them wrapped. yrs does not read the name of a `Y.XmlHook`,
//! so it gets one as an XML element.
//!
//! Invariant: [`VerbatimEncoder`] writes each value as [`decode`] read it.

use serde::de::IgnoredAny;
use std::collections::HashMap;
use std::sync::Arc;
use yrs::block::{BLOCK_ITEM_DOC_REF_NUMBER, BLOCK_ITEM_JSON_REF_NUMBER};
use yrs::encoding::read::{Cursor, Error, Read};
use yrs::encoding::write::Write;
use yrs::types::{TYPE_REFS_XML_ELEMENT, TYPE_REFS_XML_HOOK};
use yrs::updates::decoder::{Decode, Decoder, DecoderV1};
use yrs::updates::encoder::{Encoder, EncoderV1};
use yrs::{Any, ClientID, ID, Update};

/// The bits of a block's first byte that give the kind of its content.
const CONTENT_BITS: u8 = 0b1111;
/// The only option of a subdocument in which yrs keeps arbitrary text. It carries all options, a byte to a character.
const CARRIER: &str = "collectionId";

/// Reads a whole update.
pub fn decode(value: &[u8]) -> Result<Update, String> {
    let mut decoder = VerbatimDecoder {
        inner: DecoderV1::from(value),
        content: 0,
        named_type: None,
    };
    let update = Update::decode(&mut decoder).map_err(|error| error.to_string())?;
    match decoder.read_to_end().map_or(0, <[u8]>::len) {
        0 => Ok(update),
        left => Err(format!(
            "{left} bytes follow its end; convert format v2 with Y.convertUpdateFormatV2ToV1, and join updates with Y.mergeUpdates"
        )),
    }
}

/// Accepts what `JSON.parse` does, which includes any number and half of a surrogate pair.
pub fn check_json(text: &str) -> Result<(), &'static str> {
    match serde_json::from_str(text) {
        Ok(IgnoredAny) => Ok(()),
        Err(_) => Err("an attribute or an embed is not JSON"),
    }
}

macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        $(fn $name(&mut self, $($argument: $type),*) $(-> $result)? {
            self.inner.$name($($argument),*)
        })*
    };
}

struct VerbatimDecoder<'a> {
    inner: DecoderV1<'a>,
    /// The kind of the current block.
    content: u8,
    /// The number of the XML element or hook whose name comes next. It becomes the first character of that name.
    named_type: Option<u8>,
}

impl Read for VerbatimDecoder<'_> {
    delegate! {
        fn read_u8() -> Result<u8, Error>;
        fn read_exact(len: usize) -> Result<&[u8], Error>;
    }
}

impl Decoder for VerbatimDecoder<'_> {
    delegate! {
        fn reset_ds_cur_val();
        fn read_ds_clock() -> Result<u32, Error>;
        fn read_ds_len() -> Result<u32, Error>;
        fn read_left_id() -> Result<ID, Error>;
        fn read_right_id() -> Result<ID, Error>;
        fn read_client() -> Result<ClientID, Error>;
        fn read_parent_info() -> Result<bool, Error>;
        fn read_len() -> Result<u32, Error>;
        fn read_to_end() -> Result<&[u8], Error>;
    }

    fn read_info(&mut self) -> Result<u8, Error> {
        let info = self.inner.read_info()?;
        self.content = info & CONTENT_BITS;
        if self.content == BLOCK_ITEM_JSON_REF_NUMBER {
            let why = "it holds the obsolete ContentJSON, which yrs cannot read";
            return Err(Error::Custom(why.into()));
        }
        Ok(info)
    }

    fn read_type_ref(&mut self) -> Result<u8, Error> {
        match self.inner.read_type_ref()? {
            number @ (TYPE_REFS_XML_ELEMENT | TYPE_REFS_XML_HOOK) => {
                self.named_type = Some(number);
                Ok(TYPE_REFS_XML_ELEMENT)
            }
            other => Ok(other),
        }
    }

    fn read_key(&mut self) -> Result<Arc<str>, Error> {
        let key = self.inner.read_key()?;
        Ok(match self.named_type.take() {
            Some(number) => format!("{}{key}", char::from(number)).into(),
            None => key,
        })
    }

    fn read_any(&mut self) -> Result<Any, Error> {
        let mut ahead = Cursor::new(self.inner.read_to_end()?);
        Any::decode(&mut ahead)?;
        let len = ahead.next;
        let bytes = self.inner.read_exact(len)?;
        if self.content != BLOCK_ITEM_DOC_REF_NUMBER {
            return Ok(Any::Buffer(bytes.into()));
        }
        let text: String = bytes.iter().copied().map(char::from).collect();
        let options = HashMap::from([(CARRIER.to_owned(), Any::String(text.into()))]);
        Ok(Any::Map(options.into()))
    }

    fn read_json(&mut self) -> Result<Any, Error> {
        let json = self.inner.read_string()?;
        check_json(json).map_err(|why| Error::Custom(why.into()))?;
        Ok(Any::String(json.into()))
    }
}

/// Writes what [`decode`] has read.
pub struct VerbatimEncoder {
    inner: EncoderV1,
    /// The next key is the name of an XML element or hook, and begins with the number of its type.
    is_name_next: bool,
}

impl VerbatimEncoder {
    pub fn new() -> Self {
        Self {
            inner: EncoderV1::new(),
            is_name_next: false,
        }
    }
}

impl Write for VerbatimEncoder {
    delegate! {
        fn write_u8(value: u8);
        fn write_all(bytes: &[u8]);
    }
}

impl Encoder for VerbatimEncoder {
    delegate! {
        fn reset_ds_cur_val();
        fn write_ds_clock(clock: u32);
        fn write_ds_len(len: u32);
        fn write_left_id(id: &ID);
        fn write_right_id(id: &ID);
        fn write_client(client: ClientID);
        fn write_info(info: u8);
        fn write_parent_info(is_key: bool);
        fn write_len(len: u32);
    }

    fn to_vec(self) -> Vec<u8> {
        self.inner.to_vec()
    }

    fn write_type_ref(&mut self, number: u8) {
        self.is_name_next = number == TYPE_REFS_XML_ELEMENT;
        if !self.is_name_next {
            self.inner.write_type_ref(number);
        }
    }

    fn write_key(&mut self, key: &str) {
        let mut rest = key.chars();
        if std::mem::take(&mut self.is_name_next)
            && let Some(number) = rest.next()
        {
            self.inner.write_type_ref(number as u8);
        }
        self.inner.write_key(rest.as_str());
    }

    fn write_any(&mut self, any: &Any) {
        match any {
            Any::Buffer(bytes) => self.write_all(bytes),
            Any::Map(options) if let Some(Any::String(text)) = options.get(CARRIER) => {
                text.chars().for_each(|byte| self.write_u8(byte as u8));
            }
            _ => unreachable!("`read_any` makes no other value"),
        }
    }

    fn write_json(&mut self, any: &Any) {
        let Any::String(json) = any else {
            unreachable!("`read_json` makes no other value");
        };
        self.write_string(json);
    }
}
