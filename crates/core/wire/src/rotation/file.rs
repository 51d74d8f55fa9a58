//! The stored form of a member's keys: a key file, with everything else in comments.

use super::keys::Keys;
use super::status::{Proposal, format_ids, parse_ids};
use crate::{KeyId, KeyRing};
use zeroize::Zeroizing;

const HEADER: &str = "# bruit key ring ";
const VERSION: &str = "1";
const CHECKSUM: &str = "# crc32c=";
/// The size of a key's two lines, which also bounds that of the other lines with a key or a
/// checksum.
const KEY_SIZE: usize = 80;

/// The reason why stored keys cannot be read. It never includes the file's contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Damaged(&'static str);

impl Keys {
    /// Returns the contents of the file.
    pub fn encode(&self) -> Zeroizing<String> {
        let fields = format!(
            "{HEADER}{VERSION}\n# epoch={}\n# proposal={}\n# file={}\n# received={}\n# \
             replaced={}\n",
            self.epoch,
            self.proposal.map(|proposal| proposal.to_string()).unwrap_or_default(),
            format_ids(&self.file),
            format_ids(&self.received),
            format_ids(&self.replaced),
        );
        // Allocate once, because reallocating would leave copies of the keys in memory.
        let mut text =
            Zeroizing::new(String::with_capacity(fields.len() + (KeyRing::MAX + 2) * KEY_SIZE));
        text.push_str(&fields);
        text.push_str(&self.ring().print());
        if let Some(waiting) = self.held.get(KeyRing::MAX) {
            text.push_str("# waiting=");
            text.push_str(waiting.print().lines().last().unwrap_or_default());
            text.push('\n');
        }
        let checksum = checksum_line(&text);
        text.push_str(&checksum);
        text
    }

    /// Like [`decode`](Keys::decode), but erases the bytes afterwards.
    ///
    /// # Errors
    /// [`Damaged`] if the file is incomplete, was altered, or has a later format.
    pub fn read(file: Vec<u8>) -> Result<Keys, Damaged> {
        Keys::decode(&Zeroizing::new(file))
    }

    /// Reads what [`encode`](Keys::encode) wrote.
    ///
    /// # Errors
    /// [`Damaged`] if the file is incomplete, was altered, or has a later format.
    pub fn decode(bytes: &[u8]) -> Result<Keys, Damaged> {
        let text = std::str::from_utf8(bytes).map_err(|_| Damaged("it is not text"))?;
        let version = text
            .lines()
            .next()
            .and_then(|line| line.strip_prefix(HEADER))
            .ok_or(Damaged("its header is missing"))?;
        let (contents, checksum) =
            text.split_at(text.rfind(CHECKSUM).ok_or(Damaged("it is truncated"))?);
        if checksum != checksum_line(contents) {
            return Err(Damaged("its checksum does not match"));
        }
        if version != VERSION {
            return Err(Damaged("a newer version of bruit wrote it"));
        }
        parse(contents).ok_or(Damaged("a field is missing or invalid"))
    }
}

fn checksum_line(contents: &str) -> String {
    format!("{CHECKSUM}{:08x}\n", crc32c::crc32c(contents.as_bytes()))
}

fn parse(contents: &str) -> Option<Keys> {
    let field = |name: &str| {
        contents
            .lines()
            .find_map(|line| line.strip_prefix("# ")?.strip_prefix(name)?.strip_prefix('='))
    };
    let ids = |name: &str| -> Option<Vec<KeyId>> { parse_ids(field(name)?) };
    let ring = KeyRing::parse(contents).ok()?;
    let waiting = field("waiting").map(KeyRing::parse).transpose().ok()?;
    let waiting = waiting.filter(|key| ring.ids().all(|id| id != key.primary_id()));
    let proposal = field("proposal")?;
    Some(Keys {
        held: ring.split().chain(waiting).collect(),
        epoch: field("epoch")?.parse().ok()?,
        proposal: if proposal.is_empty() { None } else { Some(Proposal::parse(proposal)?) },
        file: ids("file")?,
        received: ids("received")?,
        replaced: ids("replaced")?,
    })
}
