//! multi and multiRead: several operations in one request, and their results.
//!
//! In both directions this is a list without a count. Each element has a header and a record, and a
//! header with the flag "done" ends the list.

use std::borrow::Borrow;

use bytes::Bytes;

use crate::error_code::ErrorCode;
use crate::header::read_error;
use crate::jute::{DecodeError, Reader, Record, Writer};
use crate::opcode::OpCode;
use crate::request::Request;
use crate::response::Response;
use crate::stat::Stat;

/// Operations that a multi can contain, in any dialect.
pub(crate) const WRITES: &[OpCode] = &[
    OpCode::Create,
    OpCode::Create2,
    OpCode::CreateContainer,
    OpCode::CreateTtl,
    OpCode::Delete,
    OpCode::SetData,
    OpCode::Check,
    OpCode::CheckNotExists,
    OpCode::CreateIfNotExists,
    OpCode::RemoveRecursive,
];

/// Operations that a multiRead can contain, in any dialect.
pub(crate) const READS: &[OpCode] =
    &[OpCode::GetChildren, OpCode::GetData, OpCode::Exists, OpCode::GetChildren2, OpCode::FilteredList];

/// The header type of a failed element, and of the end of the list.
const NO_OP: i32 = -1;

/// The result of one operation of a multi.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MultiResult {
    Create {
        path: String,
    },
    /// The result of create2, createContainer and createTTL.
    Create2 {
        path: String,
        stat: Stat,
    },
    Delete,
    SetData {
        stat: Stat,
    },
    Check,
    Children {
        children: Vec<String>,
    },
    /// The result of any list, with the output of [`encode_names`](crate::encode_names). Decoding never returns it.
    EncodedList {
        op: OpCode,
        names: Bytes,
        stat: Option<Stat>,
    },
    Data {
        data: Option<Bytes>,
        stat: Stat,
    },
    /// This operation failed. In a multi, all operations after it have
    /// [`ErrorCode::RuntimeInconsistency`].
    Error(ErrorCode),
    /// The operation was valid, but a later one failed. Encoded as an error result with the code 0.
    RolledBack,
    /// A result that only Keeper has, like the reply to the same request alone. An error keeps the opcode, and has no body.
    Keeper {
        op: OpCode,
        response: Box<Response>,
    },
}

/// Reads operations up to the end of the list.
pub(crate) fn read_ops(from: &mut Reader, allowed: &[OpCode]) -> Result<Vec<Request>, DecodeError> {
    let mut ops = Vec::new();
    while let Header { number, done: false, .. } = Header::read(from)? {
        let op = OpCode::from_i32(number).filter(|op| allowed.contains(op));
        let op =
            op.ok_or(DecodeError::UnknownValue { field: "type of an operation in a multi", value: number })?;
        ops.push(Request::read(op, from)?);
    }
    Ok(ops)
}

pub(crate) fn write_ops(to: &mut Writer<'_>, ops: &[Request]) {
    for op in ops {
        // The error field has no meaning in requests; clients send -1.
        Header { number: op.op().number(), done: false, err: -1 }.write(to);
        op.write(to);
    }
    Header::END.write(to);
}

/// Reads results up to the end of the list.
pub(crate) fn read_results(from: &mut Reader) -> Result<Vec<MultiResult>, DecodeError> {
    let mut results = Vec::new();
    while let Header { number, done: false, err } = Header::read(from)? {
        results.push(MultiResult::read(number, err, from)?);
    }
    Ok(results)
}

pub(crate) fn write_results(to: &mut Writer<'_>, results: impl Iterator<Item: Borrow<MultiResult>>) {
    for result in results {
        result.borrow().write(to);
    }
    Header::END.write(to);
}

impl MultiResult {
    pub fn keeper(op: OpCode, response: Response) -> Self {
        Self::Keeper { op, response: Box::new(response) }
    }

    fn read(number: i32, err: i32, from: &mut Reader) -> Result<Self, DecodeError> {
        if number == NO_OP {
            return Ok(read_error(from.int("error of an operation")?)?.map_or(Self::RolledBack, Self::Error));
        }
        Ok(match OpCode::from_i32(number) {
            Some(op) if let Some(code) = ErrorCode::from_code(err) => Self::keeper(op, Response::Error(code)),
            Some(OpCode::Create) => Self::Create { path: from.string("path")? },
            Some(OpCode::Create2) => Self::Create2 { path: from.string("path")?, stat: Stat::read(from)? },
            Some(OpCode::Delete) => Self::Delete,
            Some(OpCode::SetData) => Self::SetData { stat: Stat::read(from)? },
            Some(OpCode::Check) => Self::Check,
            Some(OpCode::GetChildren) => Self::Children { children: from.vec("children")? },
            Some(OpCode::GetData) => Self::Data { data: from.buffer("data")?, stat: Stat::read(from)? },
            Some(op) if op.is_extension() || READS.contains(&op) => {
                Self::keeper(op, Response::read(op, from)?)
            }
            _ => {
                return Err(DecodeError::UnknownValue {
                    field: "type of a result in a multi",
                    value: number,
                });
            }
        })
    }

    fn write(&self, to: &mut Writer<'_>) {
        let (number, err) = match self {
            Self::Create { .. } => (OpCode::Create.number(), 0),
            Self::Create2 { .. } => (OpCode::Create2.number(), 0),
            Self::Delete => (OpCode::Delete.number(), 0),
            Self::SetData { .. } => (OpCode::SetData.number(), 0),
            Self::Check => (OpCode::Check.number(), 0),
            Self::Children { .. } => (OpCode::GetChildren.number(), 0),
            Self::EncodedList { op, .. } => (op.number(), 0),
            Self::Data { .. } => (OpCode::GetData.number(), 0),
            Self::Error(code) => (NO_OP, code.code()),
            Self::RolledBack => (NO_OP, 0),
            Self::Keeper { op, response } => (op.number(), response.error().map_or(0, ErrorCode::code)),
        };
        Header { number, done: false, err }.write(to);
        match self {
            Self::Create { path } => to.string(path),
            Self::Create2 { path, stat } => {
                to.string(path);
                stat.write(to);
            }
            Self::Delete | Self::Check => {}
            Self::SetData { stat } => stat.write(to),
            Self::Children { children } => to.vec(children),
            Self::EncodedList { names, stat, .. } => {
                to.shared(names);
                stat.iter().for_each(|stat| stat.write(to));
            }
            Self::Data { data, stat } => {
                to.data(data.as_ref());
                stat.write(to);
            }
            Self::Error(_) | Self::RolledBack => to.int(err),
            Self::Keeper { response, .. } => response.write(to),
        }
    }
}

/// The header before each element.
pub(crate) struct Header {
    number: i32,
    done: bool,
    err: i32,
}

impl Header {
    pub(crate) const END: Header = Header { number: NO_OP, done: true, err: -1 };

    pub(crate) fn of_success(op: OpCode) -> Header {
        Header { number: op.number(), done: false, err: 0 }
    }
}

impl Record for Header {
    const MIN_LEN: usize = 9;

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            number: from.int("type in a multi")?,
            done: from.bool("end mark of a multi")?,
            err: from.int("error in a multi")?,
        })
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.int(self.number);
        to.bool(self.done);
        to.int(self.err);
    }
}
