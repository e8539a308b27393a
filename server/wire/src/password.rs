//! The passwords of ZooKeeper's sessions. ZooKeeper calculates them from the session id.

/// Calculates a password like `ZooKeeperServer.generatePasswd`: 16 bytes of `java.util.Random`, with the id and a
/// constant as the seed.
pub fn session_password(session: i64) -> [u8; 16] {
    const SECRET: u64 = 0xb341_5c00;
    const MULTIPLIER: u64 = 0x5_deec_e66d;
    const MASK: u64 = (1 << 48) - 1;
    let mut seed = (session as u64 ^ SECRET ^ MULTIPLIER) & MASK;
    let mut password = [0; 16];
    for word in password.as_chunks_mut::<4>().0 {
        seed = seed.wrapping_mul(MULTIPLIER).wrapping_add(0xb) & MASK;
        *word = ((seed >> 16) as u32).to_le_bytes();
    }
    password
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are the output of a Java program.
    #[test]
    fn session_passwords_match_those_of_java() {
        let hex = |session| session_password(session).map(|byte| format!("{byte:02x}")).concat();
        assert_eq!(hex(0x1000_1234_5678_0000), "fae18b1fff04a3066806fbaee07225b6");
        assert_eq!(hex(-2), "0dd532b5c441e3927c04b55e50fd9421");
    }
}
