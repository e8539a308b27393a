//! The data of one simulated file.

use super::state::Random;

/// The unit that disks write completely or not at all.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Default)]
pub(super) struct Inode {
    pub visible: Vec<u8>,
    pub durable: Vec<u8>,
    pub unsynced: Vec<Write>,
}

#[derive(Clone)]
pub(super) struct Write {
    pub offset: usize,
    pub bytes: Vec<u8>,
}

impl Inode {
    pub fn write(&mut self, write: Write) {
        write.apply(&mut self.visible);
        self.unsynced.push(write);
    }

    /// Saves all earlier writes, and only the first `sectors` sectors of `write`.
    pub fn tear(&mut self, mut write: Write, sectors: usize) {
        self.write(write.clone());
        self.unsynced.pop();
        self.sync();
        let cut = (write.offset / SECTOR_BYTES + sectors) * SECTOR_BYTES;
        write.bytes.truncate(cut.saturating_sub(write.offset));
        write.apply(&mut self.durable);
    }

    pub fn sync(&mut self) {
        for write in self.unsynced.drain(..) {
            write.apply(&mut self.durable);
        }
    }

    pub fn lose_power(&mut self, random: &mut Random) {
        let mut writes = std::mem::take(&mut self.unsynced);
        match random.below(4) {
            0 => {}
            1 => writes.iter().for_each(|write| write.apply(&mut self.durable)),
            // Save the first writes in order, and tear the last one.
            2 => {
                writes.truncate(random.below(writes.len() + 1));
                if let Some(last) = writes.last_mut() {
                    let end = last.offset + random.below(last.bytes.len() + 1);
                    let cut = end / SECTOR_BYTES * SECTOR_BYTES;
                    last.bytes.truncate(cut.saturating_sub(last.offset));
                }
                writes.iter().for_each(|write| write.apply(&mut self.durable));
            }
            // Save a random set of sectors, each with its content after a random one of the writes.
            _ => {
                let mut reached = self.durable.clone();
                let count = random.below(writes.len() + 1);
                writes[..count].iter().for_each(|write| write.apply(&mut reached));
                for (index, sector) in reached.chunks(SECTOR_BYTES).enumerate() {
                    if random.below(2) == 1 {
                        Write { offset: index * SECTOR_BYTES, bytes: sector.to_vec() }
                            .apply(&mut self.durable);
                    }
                }
            }
        }
        self.visible = self.durable.clone();
    }
}

impl Write {
    pub fn apply(&self, image: &mut Vec<u8>) {
        let end = self.offset + self.bytes.len();
        if self.bytes.is_empty() {
            return;
        }
        if image.len() < end {
            image.resize(end, 0);
        }
        image[self.offset..end].copy_from_slice(&self.bytes);
    }
}
