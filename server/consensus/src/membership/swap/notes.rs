//! Encodes and stores the fields of a [`Standing`] that version 0.5.0 lacks.
//!
//! The notes are words of the form `key=value`, and a reader ignores unknown ones. On a disk, they name the contents of
//! the file `swap` to which they belong. So they are ignored if version 0.5.0 has taken further steps after a rollback.

use std::io;

use bytes::{Bytes, BytesMut};
use zke_storage::{Disk, StorageError, founding as file};

use super::SwapError;
use super::standing::{Doubt, Standing};
use super::watch::LastWrite;
use crate::types::codec::{Decoded, Decoder, put_blob};

const DOUBTS: [(Doubt, &str); 3] =
    [(Doubt::ShortLog, "short-log"), (Doubt::WrongDigest, "wrong-digest"), (Doubt::Unused, "unused")];

pub(super) fn write(Standing { files, watch, .. }: &Standing, id_offset: Option<u64>) -> String {
    let words = [
        DOUBTS.iter().find(|(doubt, _)| files.doubt == Some(*doubt)).map(|(_, name)| format!("doubt={name}")),
        files.has_weights.then(|| "weights=true".to_owned()),
        watch.mark.map(|LastWrite { zxid, time_ms }| format!("mark={zxid},{time_ms}")),
        watch.is_overtaken.then(|| "overtaken=true".to_owned()),
        id_offset.map(|offset| format!("id-offset={offset}")),
    ];
    Vec::from_iter(words.into_iter().flatten()).join(" ")
}

/// Sets the fields of `standing` that the notes contain, and returns their offset of ids.
pub(super) fn read(notes: &str, standing: &mut Standing) -> Option<u64> {
    let value = |key: &str| notes.split(' ').find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
    standing.files.doubt = DOUBTS.iter().find(|(_, name)| value("doubt") == Some(name)).map(|it| it.0);
    standing.files.has_weights = value("weights").is_some();
    standing.watch.mark = value("mark").and_then(|mark| {
        let (zxid, time_ms) = mark.split_once(',')?;
        Some(LastWrite { zxid: zxid.parse().ok()?, time_ms: time_ms.parse().ok()? })
    });
    standing.watch.is_overtaken = value("overtaken").is_some();
    value("id-offset")?.parse().ok()
}

pub(super) fn load(disk: &impl Disk) -> Result<Option<Standing>, SwapError> {
    let Some(record) = file::SWAP.load(disk)?.map(Bytes::from) else { return Ok(None) };
    let notes = file::SWAP_NOTES.load(disk)?;
    let decode = || -> Decoded<Standing> {
        let mut standing = Standing::decode(record.clone())?;
        if let Some(content) = notes {
            let mut decoder = Decoder::new(content.into(), "the notes of a swap");
            if [decoder.blob()?, decoder.blob()?].contains(&record) {
                read(&decoder.string()?, &mut standing);
            }
        }
        Ok(standing)
    };
    Ok(Some(decode().map_err(io::Error::other)?))
}

/// The notes are saved first, and belong to both the old and the new record. So a crash in between loses none of them.
pub(super) fn save(disk: &impl Disk, standing: &Standing) -> Result<(), StorageError> {
    let (old, new) = (file::SWAP.load(disk)?.unwrap_or_default(), standing.encode());
    let notes = write(standing, None);
    if !notes.is_empty() || file::SWAP_NOTES.load(disk)?.is_some() {
        let mut content = BytesMut::new();
        [&old, &new[..], notes.as_bytes()].into_iter().for_each(|part| put_blob(&mut content, part));
        file::SWAP_NOTES.save(disk, &content)?;
    }
    file::SWAP.save(disk, &new)
}

#[cfg(test)]
mod tests {
    use zke_storage::SimDisk;

    use super::super::standing::{Examined, OldPosition, Phase, SwapAnswer};
    use super::super::watch::Watch;
    use super::*;

    fn noted() -> Standing {
        Standing {
            phase: Phase::Fenced,
            files: Examined { doubt: Some(Doubt::ShortLog), has_weights: true, ..Examined::default() },
            watch: Watch { mark: Some(LastWrite { zxid: 7, time_ms: 9 }), is_overtaken: true },
            ..Standing::default()
        }
    }

    #[test]
    fn the_notes_survive_a_rollback_unless_the_earlier_release_takes_a_step() {
        let disk = SimDisk::new(1);
        save(&disk, &noted()).unwrap();
        assert_eq!(file::SWAP.load(&disk).unwrap().unwrap().len(), 38, "the size in version 0.5.0");
        assert_eq!(load(&disk).unwrap(), Some(noted()));

        let later = Standing::joined(OldPosition { epoch: 9, zxid: 9 << 32 });
        file::SWAP.save(&disk, &later.encode()).unwrap();
        assert_eq!(load(&disk).unwrap(), Some(later));
    }

    #[test]
    fn an_answer_carries_the_notes_beside_its_sockets() {
        let sockets = vec![("zk-0:2888".to_owned(), "10.0.0.1:2888".parse().unwrap())];
        let answer = SwapAnswer { standing: noted(), sockets, id_offset: Some(1), ..SwapAnswer::default() };
        let mut out = BytesMut::new();
        answer.put(&mut out);
        assert_eq!(SwapAnswer::read(&mut Decoder::new(out.freeze(), "an answer")).unwrap(), answer);
    }
}
