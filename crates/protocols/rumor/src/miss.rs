use crate::config::{Config, Exchange, Stop};
use bruit_data_structures::Invalid;

/// The largest counter that [`Config::check`] accepts.
const MAX_COUNTER: u32 = 1000;

impl Config {
    /// Returns a blind push configuration with the smallest counter `k` for which a rumor misses
    /// any given one of `n` nodes with probability at most `miss`, when a fraction `loss` of
    /// messages is lost. It costs `k` messages per node and no replies.
    ///
    /// An infected node pushes `k` times, each time to a uniformly chosen one of the other `n - 1`
    /// nodes, and each push is lost with probability `loss`. A push thus reaches a given node with
    /// probability `q = (1 - loss) / (n - 1)`. Let `S` be the set of `v` and all nodes whose pushes
    /// would lead to `v`, directly or indirectly. Then `v` is missed if and only if the origin is
    /// not in `S`. If `S` has `j` nodes, no push of the other `n - j` may reach `S`, and each of
    /// its `j - 1` nodes other than `v` must reach another node of `S`. There are `C(n - 2, j - 1)`
    /// mutually exclusive candidates for `S`, so for every `n`
    ///
    /// ```text
    /// P(v is missed)  <=  sum over j = 1 .. n - 1 of
    ///                     C(n - 2, j - 1)  (1 - j q)^(k (n - j))  (1 - (1 - (j - 1) q)^k)^(j - 1)
    /// ```
    ///
    /// The first term, about `e^(-k (1 - loss))`, is the paper's residue `s = e^-m` for the traffic
    /// `m` that is not lost. The last term, at most `loss^k`, is the probability that the rumor
    /// never leaves its origin.
    ///
    /// # Errors
    /// If `n` is below 2, `loss` is outside 0 to 0.9, `miss` is outside 1e-15 to 0.5, or no counter
    /// up to 1,000 suffices.
    pub fn for_miss(n: u32, loss: f64, miss: f64) -> Result<Config, Invalid> {
        if n < 2 || !(0.0..=0.9).contains(&loss) || !(1e-15..=0.5).contains(&miss) {
            return Err(Invalid(
                "there must be at least two nodes, loss must be from 0 to 0.9, and miss from \
                 1e-15 to 0.5",
            ));
        }
        let k = (1..=MAX_COUNTER)
            .find(|k| bound(n.into(), loss, *k, miss) <= miss)
            .ok_or(Invalid("no counter up to 1,000 achieves this miss rate"))?;
        let stop = Stop::Counter { feedback: false, k };
        Ok(Config { exchange: Exchange::Push, stop, ..Config::default() })
    }
}

/// Evaluates the sum in [`Config::for_miss`] to within a thousandth of `miss`. Its terms decrease
/// from both ends.
fn bound(n: f64, loss: f64, k: u32, miss: f64) -> f64 {
    let k = f64::from(k);
    let q = (1.0 - loss) / (n - 1.0);
    let term = |j: f64| {
        let sets = libm::lgamma(n - 1.0) - libm::lgamma(j) - libm::lgamma(n - j);
        let unhit = k * (n - j) * libm::log1p(-j * q);
        // For j = 1 the set contains only v, so this factor is 1.
        let lead = if j > 1.0 {
            (j - 1.0) * libm::log(-libm::expm1(k * libm::log1p(-(j - 1.0) * q)))
        } else {
            0.0
        };
        libm::exp(sets + unhit + lead)
    };
    let least = miss / n / 1000.0;
    let mut low = 1.0;
    let mut high = n - 1.0;
    let mut sum = 0.0;
    while low <= high && sum <= miss {
        let a = term(low);
        let b = if low < high { term(high) } else { 0.0 };
        sum += a + b;
        if a < least && b < least {
            break;
        }
        low += 1.0;
        high -= 1.0;
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn k(n: u32, loss: f64, miss: f64) -> u32 {
        match Config::for_miss(n, loss, miss).map(|config| config.stop) {
            Ok(Stop::Counter { feedback: false, k }) => k,
            other => panic!("{other:?}"),
        }
    }

    /// Without loss the residue is e^-k, so a miss rate of one in a million (e^-13.8) needs k = 14.
    #[test]
    fn counter_is_the_logarithm_of_the_miss_rate() {
        assert_eq!([1e-3, 1e-6, 1e-9].map(|miss| k(1_000_000, 0.0, miss)), [7, 14, 21]);
        // Losing one message in four raises the counter by a third.
        assert_eq!([1e-3, 1e-6, 1e-9].map(|miss| k(1_000_000, 0.25, miss)), [10, 19, 28]);
    }

    /// With two nodes, a miss means that all k pushes are lost. With three nodes, k = 2 and 50%
    /// loss, either the origin reaches neither peer (1/4), or it reaches only the third node
    /// (9/16 - 1/4), which then fails to reach `v` (9/16).
    #[test]
    fn bound_is_exact_for_two_and_three_nodes() {
        assert!((bound(2.0, 0.5, 7, 0.5) - 1.0 / 128.0).abs() < 1e-12);
        assert!((bound(3.0, 0.5, 2, 0.9) - (0.25 + 0.3125 * 0.5625)).abs() < 1e-12);
        assert_eq!(k(2, 0.1, 1e-6), 6);
    }

    #[test]
    fn counter_grows_with_nodes_loss_and_reliability() {
        for n in [2, 10, 1_000, 1_000_000] {
            for loss in [0.0, 0.1, 0.5] {
                assert!(k(n, loss, 1e-3) <= k(n, loss, 1e-6));
                assert!(k(n, loss, 1e-6) <= k(n, loss + 0.2, 1e-6));
                assert!(k(n, loss, 1e-6) <= k(n * 10, loss, 1e-6));
            }
        }
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for (n, loss, miss) in [
            (1, 0.0, 0.1),
            (9, 0.95, 0.1),
            (9, -0.1, 0.1),
            (9, f64::NAN, 0.1),
            (9, 0.0, 0.0),
            (9, 0.0, 0.6),
        ] {
            assert!(Config::for_miss(n, loss, miss).is_err(), "{n} {loss} {miss}");
        }
    }
}
