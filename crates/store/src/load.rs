use crate::log_entry::Change;
use crate::table::Rows;

/// Changes that are put into the rows at once, at least.
const FEW: usize = 1 << 16;

/// Makes rows of the changes of a log.
///
/// A million keys in the order in which they were written are a million ways through cold memory, now and each time that somebody
/// goes through the rows. So changes are sorted before a row is made of them, and merged when there are a quarter as many as rows:
/// a row is moved some ten times in all, one after another, and what waits takes a sixth of the rows' memory.
#[derive(Default)]
pub(crate) struct Load {
    rows: Rows,
    changes: Vec<Waiting>,
    /// Their keys and values.
    bytes: Vec<u8>,
}

struct Waiting {
    /// The beginning of its key as a number, which mostly decides.
    beginning: u64,
    /// Where its key begins, and where that ends and its value begins.
    key: usize,
    value: usize,
    /// Where its value ends; `None`: gone.
    end: Option<usize>,
}

impl Load {
    pub(crate) fn add(&mut self, change: &Change<'_>) {
        let mut beginning = [0; 8];
        let length = change.key.len().min(8);
        beginning[..length].copy_from_slice(&change.key[..length]);
        // With a byte between them, no two begin at one place, however short they are.
        self.bytes.push(0);
        let key = self.bytes.len();
        self.bytes.extend_from_slice(change.key);
        let value = self.bytes.len();
        self.bytes.extend_from_slice(change.value.unwrap_or_default());
        let end = change.value.map(|_| self.bytes.len());
        self.changes.push(Waiting { beginning: u64::from_be_bytes(beginning), key, value, end });
        if self.changes.len() >= FEW.max(self.rows.len() / 4) {
            self.merge();
        }
    }

    pub(crate) fn rows(mut self) -> Rows {
        self.merge();
        self.rows
    }

    fn merge(&mut self) {
        let Load { rows, changes, bytes } = self;
        let key = |change: &Waiting| &bytes[change.key..change.value];
        // Of those with one key the last comes first, and stays.
        changes.sort_unstable_by(|a, b| a.beginning.cmp(&b.beginning).then_with(|| key(a).cmp(key(b))).then(b.key.cmp(&a.key)));
        changes.dedup_by(|later, first| later.beginning == first.beginning && key(later) == key(first));
        let put = changes.drain(..).filter_map(|change| {
            if change.end.is_none() {
                rows.remove(key(&change));
            }
            Some((key(&change).to_vec(), bytes[change.value..change.end?].to_vec()))
        });
        let mut put: Rows = put.collect();
        rows.append(&mut put);
        bytes.clear();
    }
}
