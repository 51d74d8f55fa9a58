use crate::entry::EntryId;
use bruit_proto::{Malformed, Reader, mix, put_varint, varint_size};

/// A summary of the entries that are no longer retained.
///
/// Checkpoints are ordered by `upto`, and then by `count`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Checkpoint {
    /// The highest folded entry. Entries at or below it are discarded.
    pub upto: EntryId,
    /// The number of folded entries. It omits entries that a partition delayed until they were
    /// below the checkpoint.
    pub count: u64,
    /// The wrapping sum of the fingerprints of the folded entries.
    pub sum: u64,
}

impl Checkpoint {
    /// Upper limit of `count`: 2^48, the range of the Lamport clock.
    const MAX_COUNT: u64 = 1 << 48;

    /// Returns the checkpoint that results from folding `id`, which must be above `previous`.
    pub(crate) fn fold(previous: Option<Checkpoint>, id: EntryId) -> Checkpoint {
        let (count, sum) = previous.map_or((0, 0), |c| (c.count, c.sum));
        Checkpoint {
            upto: id,
            count: (count + 1).min(Checkpoint::MAX_COUNT),
            sum: sum.wrapping_add(id.fingerprint()),
        }
    }

    /// Returns the 64-bit fingerprint that represents the checkpoint in a digest.
    pub(crate) fn fingerprint(&self) -> u64 {
        mix(self.upto.fingerprint() ^ mix(self.count ^ mix(self.sum)))
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.upto.encode(out);
        put_varint(out, self.count);
        out.extend_from_slice(&self.sum.to_be_bytes());
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<Checkpoint, Malformed> {
        let checkpoint =
            Checkpoint { upto: EntryId::decode(input)?, count: input.varint()?, sum: input.u64()? };
        if checkpoint.count == 0 || checkpoint.count > Checkpoint::MAX_COUNT {
            return Err(Malformed("invalid history checkpoint size"));
        }
        Ok(checkpoint)
    }

    pub(crate) fn size(&self) -> usize {
        self.upto.size() + varint_size(self.count) + 8
    }
}
