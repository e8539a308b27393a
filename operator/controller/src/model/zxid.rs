//! Reads zxids as a status and a report write them: in hex, after `0x`.

pub fn read_zxid(text: &str) -> Option<u64> {
    u64::from_str_radix(text.strip_prefix("0x")?, 16).ok()
}
