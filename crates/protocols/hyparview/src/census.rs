use bruit_proto::{PeerId, Time, mix};

/// The number of lowest hashes kept. They take 64 bytes, for a relative error of 1 / sqrt(16 - 2) =
/// 27 %, and none up to 16 nodes.
pub(crate) const MAX_HASHES: usize = 16;

/// A k-minimum-values sketch that estimates the cluster size and identifies an island (a connected
/// part of the overlay).
///
/// Each node has a 32-bit hash, and every node keeps the lowest hashes that it has seen. Among n
/// uniform values, the k-th lowest is at about k / n of the range (Bar-Yossef et al. 2002,
/// "Counting distinct elements in a data stream"). Neighbours merge their sketches, so the nodes of
/// one island converge on the same hashes and separate islands differ. Nodes cannot be removed from
/// the sketch, so a new epoch with new hashes begins periodically.
#[derive(Debug)]
pub(crate) struct Census {
    pub(crate) epoch: u32,
    /// The lowest hashes, sorted and distinct.
    lowest: Vec<u32>,
    digest: u32,
    /// When the current epoch began on the local node.
    pub(crate) since: Time,
    /// When the hashes last changed.
    pub(crate) changed: Time,
    /// The estimate of the previous epoch.
    previous: u32,
}

/// Returns whether epoch `one` is later than `other`, allowing for wraparound.
pub(crate) fn is_after(one: u32, other: u32) -> bool {
    (1..1 << 31).contains(&one.wrapping_sub(other))
}

impl Census {
    pub(crate) fn new(me: PeerId) -> Census {
        let mut census = Census {
            epoch: 0,
            lowest: Vec::new(),
            digest: 0,
            since: Time::ZERO,
            changed: Time::ZERO,
            previous: 1,
        };
        census.begin(Time::ZERO, me, 0);
        census.previous = 1;
        census
    }

    /// Starts `epoch` with only the local node's hash.
    pub(crate) fn begin(&mut self, now: Time, me: PeerId, epoch: u32) {
        self.previous = self.estimate();
        self.epoch = epoch;
        self.since = now;
        self.lowest.clear();
        self.merge(now, &[(mix(me.0 ^ mix(u64::from(epoch))) >> 32) as u32]);
    }

    /// Merges another node's hashes. Returns whether more than half of the previous ones were
    /// displaced.
    pub(crate) fn merge(&mut self, now: Time, others: &[u32]) -> bool {
        let previous = self.lowest.clone();
        for hash in others {
            if let Err(at) = self.lowest.binary_search(hash) {
                self.lowest.insert(at, *hash);
                self.lowest.truncate(MAX_HASHES);
            }
        }
        if self.lowest == previous {
            return false;
        }
        self.changed = now;
        let sum = self
            .lowest
            .iter()
            .fold(mix(u64::from(self.epoch)), |sum, hash| mix(sum ^ u64::from(*hash)));
        self.digest = sum as u32;
        previous.iter().filter(|hash| self.lowest.contains(hash)).count() * 2 < previous.len()
    }

    pub(crate) fn lowest(&self) -> &[u32] {
        &self.lowest
    }

    pub(crate) fn digest(&self) -> u32 {
        self.digest
    }

    /// Returns the estimated number of nodes, including the local one. A new epoch undercounts at
    /// first, so the previous estimate is a lower bound.
    pub(crate) fn size(&self) -> u32 {
        self.estimate().max(self.previous)
    }

    fn estimate(&self) -> u32 {
        match self.lowest.get(MAX_HASHES - 1) {
            None => self.lowest.len() as u32,
            Some(last) => ((((MAX_HASHES as u64 - 1) << 32) / u64::from(*last).max(1)) as u32)
                .max(MAX_HASHES as u32),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(n: u64, epoch: u32) -> u32 {
        let mut all = Census::new(PeerId(1));
        all.begin(Time::ZERO, PeerId(1), epoch);
        for id in 2..=n {
            let mut one = Census::new(PeerId(id));
            one.begin(Time::ZERO, PeerId(id), epoch);
            all.merge(Time::ZERO, one.lowest());
        }
        all.size()
    }

    #[test]
    fn small_clusters_are_exact_and_large_ones_estimated() {
        assert!((1..16).all(|n| count(n, 7) == n as u32));
        let seen: Vec<f64> =
            (0..200).map(|epoch| f64::from(count(3_000, epoch)) / 3_000.0).collect();
        let mean = seen.iter().sum::<f64>() / 200.0;
        let error = (seen.iter().map(|x| (x - mean) * (x - mean)).sum::<f64>() / 200.0).sqrt();
        assert!((0.93..1.07).contains(&mean) && (0.2..0.34).contains(&error), "{mean} +- {error}");
    }

    #[test]
    fn epochs_wrap_around() {
        assert!(is_after(1, 0) && is_after(0, u32::MAX) && !is_after(0, 0) && !is_after(0, 1));
    }
}
