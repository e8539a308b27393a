//! The reply to a client's write, made from the result of applying it.
//!
//! The log has the same result for all kinds of create. The client gets it in the record that it asked for.

use std::cmp::Ordering;

use zke_tree::{Applied, Reply, WriteOp};
use zke_wire::{ErrorCode, MultiResult, OpCode, Response};

/// Returns the reply to a write. The reply to a failed multi is not an error: it contains one for each operation.
pub fn of_write(applied: &Applied<'_>) -> Response {
    let op = applied.command.client_write().map(|(_, op)| op);
    match &applied.result {
        Err(code) => Response::Error(*code),
        Ok(Reply::Created { path, stat }) => match op {
            Some(op) if wants_stat(op) => Response::Create2 { path: path.clone(), stat: *stat },
            _ => Response::Create { path: path.clone() },
        },
        Ok(Reply::Stat(stat)) => Response::Stat(*stat),
        Ok(Reply::Multi(replies)) => {
            let results = ops_of(op).iter().zip(replies).map(|(op, reply)| result(op, reply));
            Response::Multi { results: results.collect() }
        }
        Ok(Reply::RolledBack { failed, code }) => {
            let results = (0..ops_of(op).len()).map(|place| match place.cmp(failed) {
                Ordering::Less => MultiResult::RolledBack,
                Ordering::Equal => MultiResult::Error(*code),
                Ordering::Greater => MultiResult::Error(ErrorCode::RuntimeInconsistency),
            });
            Response::Multi { results: results.collect() }
        }
        Ok(Reply::Reconfigured { text, stat }) => Response::Data { data: Some(text.clone()), stat: *stat },
        Ok(Reply::Done) if let Some(WriteOp::CreateIfNotExists { path, .. }) = op => {
            Response::Create { path: path.clone() }
        }
        // Sessions and control epochs are not written by clients.
        Ok(Reply::Done | Reply::Session { .. } | Reply::ControlEpoch(_) | Reply::Restored(_)) => {
            Response::Empty
        }
    }
}

/// Whether the reply contains the stat. Of the four creates, only the oldest is answered with the path alone.
fn wants_stat(op: &WriteOp) -> bool {
    matches!(
        op,
        WriteOp::Create { with_stat: true, .. } | WriteOp::CreateContainer { .. } | WriteOp::CreateTtl { .. }
    )
}

fn ops_of(op: Option<&WriteOp>) -> &[WriteOp] {
    match op {
        Some(WriteOp::Multi { ops }) => ops,
        _ => &[],
    }
}

/// Returns the result of one operation of a multi that succeeded.
fn result(op: &WriteOp, reply: &Reply) -> MultiResult {
    match (op, reply) {
        (WriteOp::CheckNotExists { .. }, _) => MultiResult::keeper(OpCode::CheckNotExists, Response::Empty),
        (WriteOp::CreateIfNotExists { path, .. }, _) => {
            MultiResult::keeper(OpCode::CreateIfNotExists, Response::Create { path: path.clone() })
        }
        (WriteOp::RemoveRecursive { .. }, _) => MultiResult::keeper(OpCode::RemoveRecursive, Response::Empty),
        (op, Reply::Created { path, stat }) if wants_stat(op) => {
            MultiResult::Create2 { path: path.clone(), stat: *stat }
        }
        (_, Reply::Created { path, .. }) => MultiResult::Create { path: path.clone() },
        (_, Reply::Stat(stat)) => MultiResult::SetData { stat: *stat },
        (WriteOp::Check { .. }, _) => MultiResult::Check,
        // Delete is the only remaining operation that a multi can contain.
        _ => MultiResult::Delete,
    }
}
