//! A small value with a copy on the disk. Reading it never waits for the disk, and shows a change only after it is durable.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use zke_storage::StorageError;

use crate::runtime::worker::Worker;

/// Writes a value, and returns after it is durable.
type Save<T> = Box<dyn Fn(&T) -> Result<(), StorageError> + Send>;

pub(crate) struct Durable<T> {
    shared: Arc<Shared<T>>,
    worker: Worker,
}

struct Shared<T> {
    value: Mutex<T>,
    /// Locked during a whole change, so that each one begins with the result of the previous one.
    save: Mutex<Save<T>>,
}

impl<T: Clone + PartialEq + Send + 'static> Durable<T> {
    /// `value` is what the disk has now, and `worker` calls `save`.
    pub(crate) fn new(
        value: T,
        worker: Worker,
        save: impl Fn(&T) -> Result<(), StorageError> + Send + 'static,
    ) -> Durable<T> {
        let shared = Shared { value: Mutex::new(value), save: Mutex::new(Box::new(save) as Save<T>) };
        Durable { shared: Arc::new(shared), worker }
    }

    pub(crate) fn read(&self) -> MutexGuard<'_, T> {
        self.shared.value.lock()
    }

    /// Returns the changed value after it is durable. A change without an effect does not use the disk. A change that has
    /// begun is completed also if the caller stops waiting.
    pub(crate) async fn change(&self, change: impl Fn(&mut T) + Send + 'static) -> Result<T, StorageError> {
        if let (unchanged, false) = self.shared.try_change(&change) {
            return Ok(unchanged);
        }
        let shared = self.shared.clone();
        let job = move || {
            let save = shared.save.lock();
            let (changed, differs) = shared.try_change(&change);
            if differs {
                save(&changed)?;
                shared.value.lock().clone_from(&changed);
            }
            Ok(changed)
        };
        self.worker
            .run(job)
            .await
            .map_err(|error| StorageError::io("write to", "the data directory", error))?
    }
}

impl<T: Clone + PartialEq> Shared<T> {
    /// Returns a changed copy of the value, and whether it differs.
    fn try_change(&self, change: &impl Fn(&mut T)) -> (T, bool) {
        let value = self.value.lock();
        let mut changed = value.clone();
        change(&mut changed);
        let differs = changed != *value;
        (changed, differs)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_hanging_disk_blocks_no_reader_and_a_cancelled_change_is_completed() {
        let ((begin, begun), (end, ended)) = (mpsc::sync_channel(2), mpsc::sync_channel(2));
        let number = Durable::new(1, Worker::pool(), move |saved| {
            begin.send(*saved).unwrap();
            ended.recv().unwrap()
        });
        assert!(number.change(|number| *number += 1).now_or_never().is_none());
        assert_eq!((begun.recv().unwrap(), *number.read()), (2, 1));
        assert_eq!(number.change(|_| {}).now_or_never().unwrap().unwrap(), 1);
        end.send(Ok(())).unwrap();
        end.send(Err(StorageError::Poisoned)).unwrap();
        assert!(number.change(|number| *number *= 10).await.is_err());
        assert_eq!((begun.recv().unwrap(), *number.read()), (20, 2));
    }
}
