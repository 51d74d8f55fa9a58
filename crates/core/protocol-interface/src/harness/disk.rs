use crate::context::{Batch, PersistError};
use std::collections::BTreeMap;

/// The simulated storage of a site, which survives restarts.
#[derive(Default)]
pub(super) struct Disk {
    pub(super) data: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) broken: bool,
}

impl Disk {
    pub(super) fn write(&mut self, batch: Batch) -> Result<(), PersistError> {
        if self.broken {
            return Err(PersistError);
        }
        for (key, value) in batch {
            match value {
                Some(value) => drop(self.data.insert(key, value)),
                None => drop(self.data.remove(&key)),
            }
        }
        Ok(())
    }
}
