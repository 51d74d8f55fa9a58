//! The factors of a scenario, and its identifier.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Defines a factor, with the word for each value in an identifier.
macro_rules! factor {
    ($(#[$doc:meta])* $name:ident { $($(#[$value_doc:meta])* $value:ident = $word:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$value_doc])* #[serde(rename = $word)] $value,)+
        }

        impl $name {
            /// All values, in declaration order.
            pub const ALL: &[$name] = &[$($name::$value),+];

            fn word(self) -> &'static str {
                [$($word),+][self as usize]
            }

            fn parse(word: &str) -> Result<$name, String> {
                let found = $name::ALL.iter().copied().find(|value| value.word() == word);
                found.ok_or_else(|| format!("`{word}` is not one of {}", [$($word),+].join(", ")))
            }
        }
    };
}

factor! {
    /// The seeds in the nodes' settings.
    SeedList {
        /// The first node has none, and is the seed of the others.
        None = "none",
        /// The first node is the seed of all nodes, including itself.
        First = "first",
        /// Every founder is a seed of all nodes.
        All = "all",
        /// A name for all running nodes, whose lookups fail during the outage.
        Name = "name",
    }
}

factor! {
    /// How a founder stops.
    Stop {
        /// It keeps running.
        Never = "runs",
        /// It leaves gracefully.
        Leave = "leave",
        /// Its process is killed.
        Kill = "kill",
        /// Its host loses power.
        PowerCut = "power",
    }
}

factor! {
    /// The disk with which a founder returns.
    Storage {
        /// The disk as it was when the node stopped.
        Kept = "kept",
        /// An empty disk.
        Wiped = "wiped",
        /// A backup from before the latest writes.
        OldCopy = "old",
        /// The node never has a data directory.
        None = "none",
    }
}

factor! {
    /// When a founder returns. Nodes with the same value start together.
    Return {
        /// In the first wave.
        First = "1",
        /// In the second wave.
        Second = "2",
        /// In the third wave.
        Third = "3",
        /// Not at all.
        Never = "never",
    }
}

factor! {
    /// What a faulty network drops at one node.
    Block {
        /// Datagrams.
        Udp = "udp",
        /// Connections.
        Tcp = "tcp",
        /// Everything.
        All = "cut",
    }
}

/// What happens to one of the nodes that found the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Founder {
    /// How it stops.
    pub stop: Stop,
    /// Its disk, which is [`Storage::Kept`] unless it restarts.
    pub storage: Storage,
    /// When it returns, which is [`Return::First`] unless it stops.
    pub returns: Return,
}

impl Founder {
    /// A founder that keeps running.
    pub const RUNNING: Founder =
        Founder { stop: Stop::Never, storage: Storage::Kept, returns: Return::First };

    /// Returns whether the node stops and starts again.
    pub fn restarts(self) -> bool {
        self.stop != Stop::Never && self.returns != Return::Never
    }
}

/// A network fault that lasts from just before the first stop until after the last return.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fault {
    /// The traffic that is dropped.
    pub block: Block,
    /// The founder whose traffic it is.
    pub node: u32,
}

/// One combination of the factors. It is displayed as, and parsed from, an identifier such as
/// `seeds=first,n0=kill:wiped:1,n1=runs,udp=n1,joiner`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scenario {
    /// The seeds of all nodes.
    pub seeds: SeedList,
    /// The two or three nodes that found the cluster.
    pub founders: Vec<Founder>,
    /// The network fault, if any.
    pub fault: Option<Fault>,
    /// Whether one more node starts for the first time during the outage.
    pub has_joiner: bool,
    /// Whether all nodes have `bootstrap_expect`, set to the number of founders.
    pub expects_founders: bool,
    /// Whether the operator follows the advice of waiting nodes after each wave, instead of only at
    /// the end.
    pub applies_remedy: bool,
    /// Whether the operator removes the founders that never return.
    pub removes_lost: bool,
}

impl Scenario {
    /// Resets the factors that have no effect, so that equivalent scenarios are equal.
    #[must_use]
    pub fn normalized(mut self) -> Scenario {
        for founder in &mut self.founders {
            if founder.stop == Stop::Never {
                *founder = Founder::RUNNING;
            } else if founder.returns == Return::Never {
                founder.storage = Storage::Kept;
            }
        }
        self.removes_lost &= self.founders.iter().any(|founder| founder.returns == Return::Never);
        self
    }

    /// Returns the number of founders.
    pub fn size(&self) -> u32 {
        self.founders.len() as u32
    }

    /// Returns the number of hosts. The joiner's is the last.
    pub(super) fn hosts(&self) -> u32 {
        self.size() + u32::from(self.has_joiner)
    }

    pub(super) fn has_disk(&self, node: u32) -> bool {
        self.founders.get(node as usize).is_none_or(|founder| founder.storage != Storage::None)
    }

    fn flags(&mut self) -> [(&'static str, &mut bool); 4] {
        [
            ("joiner", &mut self.has_joiner),
            ("expect", &mut self.expects_founders),
            ("remedy", &mut self.applies_remedy),
            ("remove", &mut self.removes_lost),
        ]
    }

    fn parse_part(&mut self, part: &str) -> Result<(), String> {
        if let Some((_, flag)) = self.flags().into_iter().find(|(word, _)| *word == part) {
            *flag = true;
            return Ok(());
        }
        let next_founder = format!("n{}", self.size());
        match part.split_once('=') {
            Some(("seeds", word)) => self.seeds = SeedList::parse(word)?,
            Some((key, value)) if key == next_founder => self.founders.push(parse_founder(value)?),
            Some((key @ ("udp" | "tcp" | "cut"), value)) if self.fault.is_none() => {
                let node = (0..self.size()).find(|node| value == format!("n{node}"));
                let node =
                    node.ok_or_else(|| format!("`{value}` is not one of the nodes before it"))?;
                self.fault = Some(Fault { block: Block::parse(key)?, node });
            }
            _ => {
                return Err(format!(
                    "unexpected `{part}`: expected seeds=, {next_founder}=, at most one of udp=, \
                     tcp= and cut=, joiner, expect, remedy or remove"
                ));
            }
        }
        Ok(())
    }
}

fn parse_founder(text: &str) -> Result<Founder, String> {
    match text.split(':').collect::<Vec<_>>()[..] {
        ["runs"] => Ok(Founder::RUNNING),
        [stop, "never"] if stop != "runs" => {
            Ok(Founder { stop: Stop::parse(stop)?, storage: Storage::Kept, returns: Return::Never })
        }
        [stop, storage, wave] if stop != "runs" => Ok(Founder {
            stop: Stop::parse(stop)?,
            storage: Storage::parse(storage)?,
            returns: Return::parse(wave)?,
        }),
        _ => Err(format!(
            "invalid node `{text}`: expected runs, STOP:never or STOP:DISK:WAVE, such as \
             kill:wiped:1"
        )),
    }
}

impl FromStr for Scenario {
    type Err = String;

    fn from_str(text: &str) -> Result<Scenario, String> {
        let mut scenario = Scenario {
            seeds: SeedList::First,
            founders: Vec::new(),
            fault: None,
            has_joiner: false,
            expects_founders: false,
            applies_remedy: false,
            removes_lost: false,
        };
        for part in text.split(',') {
            scenario.parse_part(part)?;
        }
        if !(2..=3).contains(&scenario.size()) {
            return Err(format!("a scenario has 2 or 3 nodes, not {}", scenario.size()));
        }
        Ok(scenario.normalized())
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seeds={}", self.seeds.word())?;
        for (node, founder) in self.founders.iter().enumerate() {
            write!(f, ",n{node}={}", founder.stop.word())?;
            if founder.restarts() {
                write!(f, ":{}", founder.storage.word())?;
            }
            if founder.stop != Stop::Never {
                write!(f, ":{}", founder.returns.word())?;
            }
        }
        if let Some(Fault { block, node }) = self.fault {
            write!(f, ",{}=n{node}", block.word())?;
        }
        for (word, is_set) in self.clone().flags() {
            if *is_set {
                write!(f, ",{word}")?;
            }
        }
        Ok(())
    }
}
