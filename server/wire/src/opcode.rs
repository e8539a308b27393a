//! The operations that a client can request (`ZooDefs.OpCode`).

use crate::error_code::numbered;

numbered! {
    /// The operation of a request. Some opcodes are missing on purpose: no request has notification
    /// (0) or error (-1), and createSession (-10) and deleteContainer (20) are internal and refused
    /// from clients.
    pub enum OpCode (number, from_i32) {
        Create = 1,
        Delete = 2,
        Exists = 3,
        GetData = 4,
        SetData = 5,
        GetAcl = 6,
        SetAcl = 7,
        GetChildren = 8,
        Sync = 9,
        Ping = 11,
        GetChildren2 = 12,
        /// A version check, valid only in a multi. As a single request it gets the reply for an unknown opcode.
        Check = 13,
        Multi = 14,
        Create2 = 15,
        Reconfig = 16,
        CheckWatches = 17,
        RemoveWatches = 18,
        CreateContainer = 19,
        CreateTtl = 21,
        MultiRead = 22,
        Auth = 100,
        SetWatches = 101,
        Sasl = 102,
        GetEphemerals = 103,
        GetAllChildrenNumber = 104,
        SetWatches2 = 105,
        AddWatch = 106,
        WhoAmI = 107,
        CloseSession = -11,
        FilteredList = 500,
        CheckNotExists = 501,
        CreateIfNotExists = 502,
        RemoveRecursive = 503,
    }
}

impl OpCode {
    /// Whether ClickHouse Keeper has this operation, and ZooKeeper does not.
    pub const fn is_extension(self) -> bool {
        self.number() >= Self::FilteredList.number()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_converted_and_internal_opcodes_are_refused() {
        for &op in OpCode::ALL {
            assert_eq!(OpCode::from_i32(op.number()), Some(op));
        }
        for refused in [0, -1, -10, 10, 20, 99, 108, i32::MIN, i32::MAX] {
            assert_eq!(OpCode::from_i32(refused), None);
        }
    }
}
