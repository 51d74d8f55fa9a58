use bruit_proto::Duration;

/// Above twice this many members, an interval grows by its own length for each of these.
const MEMBERS_PER_STEP: u32 = 32;
const MAX_STEPS: u32 = 16;

/// Lengthens an interval at which the work of joins is batched or repeated. It is unchanged up to
/// 64 `members`, and 16 times as long from 544 on.
///
/// Every member takes part in every join. At a fixed interval, the packets per second of a burst
/// would grow with the cluster, and their delay would cause repetitions.
pub fn spaced(interval: Duration, members: u32) -> Duration {
    let counted = members.saturating_sub(MEMBERS_PER_STEP);
    interval * counted.clamp(MEMBERS_PER_STEP, MEMBERS_PER_STEP * MAX_STEPS) / MEMBERS_PER_STEP
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_grows_between_two_sizes() {
        let millis = |members| spaced(Duration::from_millis(20), members).as_millis();
        assert_eq!([0, 64, 96, 544, u32::MAX].map(millis), [20, 20, 40, 320, 320]);
    }
}
