//! Selects scenarios: all combinations of the factors, or a covering array.
//!
//! A scenario is a *row* with one number for each factor. A covering array of strength t is a set
//! of rows in which every possible choice of values for any t factors occurs. It is built greedily,
//! as in AETG (Cohen et al. 1997).

use super::scenario::{Block, Fault, Founder, Return, Scenario, SeedList, Stop, Storage};
use bruit_proto::{PeerId, Rng};

/// The number of factors that do not belong to a founder. They come first in a row.
const SHARED_FACTORS: usize = 6;
/// The number of rows that are compared before one is added to an array.
const CANDIDATES: usize = 12;
/// A choice of values counts as impossible if none of this many random rows keeps it. Of the rows
/// for a possible choice, at least one in eight does.
const ATTEMPTS: usize = 200;

/// Returns the number of values of each factor. There are as many waves as founders.
fn levels(size: u32) -> Vec<usize> {
    let size = size as usize;
    let shared: [usize; SHARED_FACTORS] =
        [SeedList::ALL.len(), 1 + Block::ALL.len() * size, 2, 2, 2, 2];
    [&shared[..], &[Stop::ALL.len(), Storage::ALL.len(), size + 1].repeat(size)].concat()
}

fn from_row(row: &[usize]) -> Scenario {
    let (shared, founders) = row.split_at(SHARED_FACTORS);
    let size = founders.len() / 3;
    let founder = |values: &[usize]| Founder {
        stop: Stop::ALL[values[0]],
        storage: Storage::ALL[values[1]],
        returns: if values[2] == size { Return::Never } else { Return::ALL[values[2]] },
    };
    let fault =
        |index: usize| Fault { block: Block::ALL[index / size], node: (index % size) as u32 };
    let scenario = Scenario {
        seeds: SeedList::ALL[shared[0]],
        founders: founders.chunks(3).map(founder).collect(),
        fault: shared[1].checked_sub(1).map(fault),
        has_joiner: shared[2] == 1,
        expects_founders: shared[3] == 1,
        applies_remedy: shared[4] == 1,
        removes_lost: shared[5] == 1,
    };
    scenario.normalized()
}

fn to_row(scenario: &Scenario) -> Vec<usize> {
    let size = scenario.founders.len();
    let fault =
        scenario.fault.map_or(0, |fault| 1 + fault.block as usize * size + fault.node as usize);
    let mut row = vec![scenario.seeds as usize, fault];
    row.extend(
        [
            scenario.has_joiner,
            scenario.expects_founders,
            scenario.applies_remedy,
            scenario.removes_lost,
        ]
        .map(usize::from),
    );
    for founder in &scenario.founders {
        row.extend([
            founder.stop as usize,
            founder.storage as usize,
            (founder.returns as usize).min(size),
        ]);
    }
    row
}

/// Returns the digits of `number` in the mixed radix `levels`, least significant first.
fn digits(mut number: usize, levels: impl Iterator<Item = usize>) -> Vec<usize> {
    let mut digits = Vec::new();
    for level in levels {
        digits.push(number % level);
        number /= level;
    }
    digits
}

/// Returns every scenario with two founders, except those that differ from another only in the
/// names of the nodes or by an empty first wave.
///
/// To halve their number, `bootstrap_expect` is set in only one of two scenarios that differ in
/// another flag. So every combination of seeds, founders and fault occurs with and without it.
pub fn all_with_two_founders() -> Vec<Scenario> {
    let levels = levels(2);
    let mut scenarios = Vec::new();
    for number in 0..levels.iter().product() {
        let row = digits(number, levels.iter().copied());
        let scenario = from_row(&row);
        let first_wave = scenario
            .founders
            .iter()
            .filter(|founder| founder.restarts())
            .map(|founder| founder.returns)
            .min();
        let is_symmetric = matches!(scenario.seeds, SeedList::All | SeedList::Name);
        let is_mirror = is_symmetric && mirrored(&scenario) < scenario;
        let is_even = row.iter().sum::<usize>() % 2 == 0;
        if is_even
            && to_row(&scenario) == row
            && first_wave.is_none_or(|wave| wave == Return::First)
            && !is_mirror
        {
            scenarios.push(scenario);
        }
    }
    scenarios
}

fn mirrored(scenario: &Scenario) -> Scenario {
    let founders = scenario.founders.iter().rev().copied().collect();
    let fault = scenario.fault.map(|fault| Fault { node: 1 - fault.node, ..fault });
    Scenario { founders, fault, ..scenario.clone() }
}

/// A set of factors, and the choices of their values that no row has yet.
struct Interaction {
    factors: Vec<usize>,
    is_missing: Vec<bool>,
}

struct Array {
    levels: Vec<usize>,
    interactions: Vec<Interaction>,
    rng: Rng,
}

impl Array {
    fn new(size: u32, strength: u32) -> Array {
        let levels = levels(size);
        let mut interactions = Vec::new();
        for set in (0..1_u32 << levels.len()).filter(|set| set.count_ones() == strength) {
            let factors: Vec<usize> =
                (0..levels.len()).filter(|factor| set & (1 << factor) != 0).collect();
            let choices = factors.iter().map(|factor| levels[*factor]).product();
            interactions.push(Interaction { factors, is_missing: vec![true; choices] });
        }
        // The largest interactions determine the size of the array, and the others fit into their
        // rows.
        interactions.sort_by_key(|interaction| std::cmp::Reverse(interaction.is_missing.len()));
        Array {
            levels,
            interactions,
            rng: Rng::named(strength.into(), PeerId(size.into()), "covering array"),
        }
    }

    fn choice_in(&self, row: &[usize], interaction: &Interaction) -> usize {
        interaction
            .factors
            .iter()
            .rev()
            .fold(0, |choice, factor| choice * self.levels[*factor] + row[*factor])
    }

    fn gain(&self, row: &[usize]) -> usize {
        self.interactions
            .iter()
            .filter(|interaction| interaction.is_missing[self.choice_in(row, interaction)])
            .count()
    }

    /// Returns the best of several random rows that make this choice, or `None` if no scenario
    /// does.
    fn row_with(&mut self, interaction: usize, choice: usize) -> Option<Vec<usize>> {
        let interaction = &self.interactions[interaction];
        let values = digits(choice, interaction.factors.iter().map(|factor| self.levels[*factor]));
        let mut candidates = Vec::new();
        for _ in 0..ATTEMPTS {
            let mut row: Vec<usize> =
                self.levels.iter().map(|level| self.rng.below(*level as u32) as usize).collect();
            for (factor, value) in interaction.factors.iter().zip(&values) {
                row[*factor] = *value;
            }
            let row = to_row(&from_row(&row));
            if self.choice_in(&row, interaction) == choice {
                candidates.push(row);
            }
            if candidates.len() == CANDIDATES {
                break;
            }
        }
        candidates.into_iter().max_by_key(|row| self.gain(row))
    }

    fn add(&mut self, row: &[usize]) {
        for index in 0..self.interactions.len() {
            let choice = self.choice_in(row, &self.interactions[index]);
            self.interactions[index].is_missing[choice] = false;
        }
    }
}

/// Returns scenarios with `size` founders in which every possible choice of values for any
/// `strength` factors occurs.
pub fn covering(size: u32, strength: u32) -> Vec<Scenario> {
    let mut array = Array::new(size, strength);
    let mut scenarios = Vec::new();
    for interaction in 0..array.interactions.len() {
        for choice in 0..array.interactions[interaction].is_missing.len() {
            if array.interactions[interaction].is_missing[choice]
                && let Some(row) = array.row_with(interaction, choice)
            {
                array.add(&row);
                scenarios.push(from_row(&row));
            }
        }
    }
    scenarios
}
