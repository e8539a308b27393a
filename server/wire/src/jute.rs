//! Jute, ZooKeeper's record encoding: fields in order, big-endian, without tags. Buffers, strings
//! and vectors have an int length before them, and -1 means null.
//!
//! A [`Reader`] refuses a length or a count that does not fit into the remaining bytes before it
//! allocates anything. The buffers that it returns share the frame's memory. Bytes after the last
//! field are ignored, as in ZooKeeper.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::error_code::ErrorCode;

/// A record of the protocol.
pub trait Record: Sized {
    /// The minimum encoded size, which bounds the number of records that a count can claim.
    const MIN_LEN: usize;

    /// # Errors
    /// [`DecodeError`] if the remaining bytes do not start with such a record.
    fn read(from: &mut Reader) -> Result<Self, DecodeError>;

    fn write(&self, to: &mut Writer<'_>);
}

/// The input is malformed. A server answers MarshallingError and continues with the next frame.
/// After a malformed connect request, it closes the connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("cannot read {field}: the message ends inside this field")]
    Truncated { field: &'static str },
    #[error("cannot read {field}: length {length} is negative or beyond the end of the message")]
    Length { field: &'static str, length: i32 },
    #[error("cannot read {field}: it is null")]
    Null { field: &'static str },
    #[error("cannot read {field}: it is not UTF-8")]
    Text { field: &'static str },
    #[error("cannot read {field}: {value} is not a known value")]
    UnknownValue { field: &'static str, value: i32 },
}

impl From<DecodeError> for ErrorCode {
    fn from(_: DecodeError) -> Self {
        Self::MarshallingError
    }
}

/// Reads fields from the start of a frame. Each `field` argument names the field in error messages.
#[derive(Debug, Clone)]
pub struct Reader {
    rest: Bytes,
}

impl Reader {
    pub fn new(frame: Bytes) -> Self {
        Self { rest: frame }
    }

    /// The number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// The unread bytes.
    pub fn into_rest(self) -> Bytes {
        self.rest
    }

    /// Reads a boolean. Any byte except 0 is true, as in Java's `readBoolean`.
    pub fn bool(&mut self, field: &'static str) -> Result<bool, DecodeError> {
        Ok(self.rest.try_get_u8().map_err(|_| DecodeError::Truncated { field })? != 0)
    }

    pub fn byte(&mut self, field: &'static str) -> Result<u8, DecodeError> {
        self.rest.try_get_u8().map_err(|_| DecodeError::Truncated { field })
    }

    pub fn int(&mut self, field: &'static str) -> Result<i32, DecodeError> {
        self.rest.try_get_i32().map_err(|_| DecodeError::Truncated { field })
    }

    pub fn long(&mut self, field: &'static str) -> Result<i64, DecodeError> {
        self.rest.try_get_i64().map_err(|_| DecodeError::Truncated { field })
    }

    /// Reads a buffer. Returns `None` for null, which is different from an empty buffer.
    pub fn buffer(&mut self, field: &'static str) -> Result<Option<Bytes>, DecodeError> {
        Ok(self.length(field, 1)?.map(|len| self.rest.split_to(len)))
    }

    pub fn nullable_string(&mut self, field: &'static str) -> Result<Option<String>, DecodeError> {
        self.buffer(field)?.map(|bytes| decode_text(&bytes).ok_or(DecodeError::Text { field })).transpose()
    }

    pub fn string(&mut self, field: &'static str) -> Result<String, DecodeError> {
        self.nullable_string(field)?.ok_or(DecodeError::Null { field })
    }

    pub fn nullable_vec<T: Record>(&mut self, field: &'static str) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.length(field, T::MIN_LEN)? else { return Ok(None) };
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(T::read(self)?);
        }
        Ok(Some(elements))
    }

    /// Reads null as an empty vector.
    pub fn vec<T: Record>(&mut self, field: &'static str) -> Result<Vec<T>, DecodeError> {
        Ok(self.nullable_vec(field)?.unwrap_or_default())
    }

    /// Reads a length or a count of elements with at least `element_len` bytes each. Refuses it if
    /// the remaining bytes are too few. Returns `None` for null.
    fn length(&mut self, field: &'static str, element_len: usize) -> Result<Option<usize>, DecodeError> {
        let length = self.int(field)?;
        if length == -1 {
            return Ok(None);
        }
        match usize::try_from(length) {
            Ok(count) if count <= self.rest.len() / element_len => Ok(Some(count)),
            _ => Err(DecodeError::Length { field, length }),
        }
    }
}

/// Appends fields to a buffer.
///
/// A length above `i32::MAX` is written as `i32::MAX`. The frame is then also above that limit, and
/// [`Response::encode`](crate::Response::encode) never returns such a frame.
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut BytesMut,
    /// The output before `out`. `None` if the data of nodes is copied to `out` like any other field.
    pieces: Option<&'a mut Vec<Bytes>>,
}

impl<'a> Writer<'a> {
    pub fn new(out: &'a mut BytesMut) -> Self {
        Self { out, pieces: None }
    }

    /// Creates a writer whose output is `pieces`, followed by `out`.
    pub(crate) fn in_pieces(pieces: &'a mut Vec<Bytes>, out: &'a mut BytesMut) -> Self {
        Self { out, pieces: Some(pieces) }
    }

    pub fn bool(&mut self, value: bool) {
        self.out.put_u8(value.into());
    }

    pub fn byte(&mut self, value: u8) {
        self.out.put_u8(value);
    }

    pub fn int(&mut self, value: i32) {
        self.out.put_i32(value);
    }

    pub fn long(&mut self, value: i64) {
        self.out.put_i64(value);
    }

    /// Writes the encoding that [`Reader::buffer`] reads. `None` is null.
    pub fn buffer(&mut self, value: Option<&[u8]>) {
        match value {
            None => self.int(-1),
            Some(bytes) => {
                self.length(bytes.len());
                self.out.put_slice(bytes);
            }
        }
    }

    /// Like [`buffer`](Self::buffer), for the data of a node.
    pub(crate) fn data(&mut self, value: Option<&Bytes>) {
        let Some(data) = value else { return self.buffer(None) };
        self.length(data.len());
        self.shared(data);
    }

    /// Appends bytes that are already encoded. They are not copied if the output is in pieces.
    pub(crate) fn shared(&mut self, encoded: &Bytes) {
        match &mut self.pieces {
            Some(pieces) => pieces.extend([self.out.split().freeze(), encoded.clone()]),
            None => self.out.put_slice(encoded),
        }
    }

    pub fn string(&mut self, value: &str) {
        self.buffer(Some(value.as_bytes()));
    }

    pub fn nullable_string(&mut self, value: Option<&str>) {
        self.buffer(value.map(str::as_bytes));
    }

    pub fn vec<T: Record>(&mut self, elements: &[T]) {
        self.length(elements.len());
        for element in elements {
            element.write(self);
        }
    }

    fn length(&mut self, length: usize) {
        self.int(i32::try_from(length).unwrap_or(i32::MAX));
    }
}

/// An element of `vec<ustring>`.
impl Record for String {
    const MIN_LEN: usize = 4;

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        from.string("string in a vector")
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.string(self);
    }
}

/// Decodes UTF-8, and also the form in which Java writes a character beyond the basic plane: two
/// surrogates of three bytes each (CESU-8).
pub fn decode_text(bytes: &[u8]) -> Option<String> {
    if let Ok(text) = std::str::from_utf8(bytes) {
        return Some(text.to_owned());
    }
    let mut text = String::with_capacity(bytes.len());
    let mut rest = bytes;
    while let Some(chunk) = rest.utf8_chunks().next() {
        text.push_str(chunk.valid());
        rest = rest.get(chunk.valid().len()..)?;
        match rest {
            [] => break,
            [0xed, a @ 0xa0..=0xaf, b @ 0x80..=0xbf, 0xed, c @ 0xb0..=0xbf, d @ 0x80..=0xbf, tail @ ..] => {
                let [a, b, c, d] = [a, b, c, d].map(|byte| u32::from(*byte));
                let high = (a & 0x0f) << 6 | (b & 0x3f);
                let low = (c & 0x0f) << 6 | (d & 0x3f);
                text.push(char::from_u32(0x1_0000 + (high << 10 | low))?);
                rest = tail;
            }
            _ => return None,
        }
    }
    Some(text)
}
