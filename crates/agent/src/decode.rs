//! `bruit decode`: prints captured packets in the same notation as the web page.

mod hex;
mod pcap;
mod reader;

use crate::cli::{DecodeOptions, Format};
use crate::exit;
use crate::files::UnusableFile;
use crate::output;
use anyhow::{Context, Result};
use pcap::{Skipped, Skips};
use reader::{Decoded, Reader};
use serde_json::json;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::process::ExitCode;

/// The maximum size of the input, in bytes.
const MAX_INPUT_BYTES: u64 = 256 << 20;

/// A datagram and its position in the input.
#[derive(Debug)]
struct Datagram {
    at: Position,
    /// The Unix time in microseconds, the source and the destination, if the input is a capture.
    seen: Option<(u64, SocketAddr, SocketAddr)>,
    bytes: Vec<u8>,
}

/// A position in the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Line(usize),
    Packet(usize),
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Position::Line(n) => write!(f, "line {n}"),
            Position::Packet(n) => write!(f, "packet {n}"),
        }
    }
}

/// The position and description of malformed input.
type InputError = (Position, String);

pub(crate) fn run(options: &DecodeOptions, format: Format) -> Result<ExitCode> {
    let name = options.file.display();
    let mut input = Vec::new();
    let source: Box<dyn Read> = if options.file.as_os_str() == "-" {
        Box::new(std::io::stdin())
    } else {
        Box::new(File::open(&options.file).context(UnusableFile::new("open", &options.file))?)
    };
    source
        .take(MAX_INPUT_BYTES + 1)
        .read_to_end(&mut input)
        .context(UnusableFile::new("read", &options.file))?;
    if input.len() as u64 > MAX_INPUT_BYTES {
        let error = anyhow::anyhow!(
            "the input exceeds {} MiB: split it, for example with editcap",
            MAX_INPUT_BYTES >> 20
        );
        return Err(error.context(UnusableFile::new("read", &options.file)));
    }
    let keys = options.key_file.as_deref().map(bruit::read_keys).transpose()?;
    let mut skips = Skips::new();
    let (found, mut errors) = if pcap::is_pcap(&input) {
        pcap::read(&input, &mut skips)
    } else {
        let text = bruit::text::decode(&input).context("it is not a pcap file");
        hex::read(&text.context(UnusableFile::new("read", &options.file))?)
    };
    let mut reader = Reader::new(keys, options, &found);
    let mut decoded_count = 0;
    output::buffered(|| {
        for one in &found {
            match (reader.read(&one.bytes), one.at) {
                (Ok(decoded), _) => {
                    print(one, &decoded, format);
                    decoded_count += 1;
                }
                // A capture may contain other traffic.
                (Err(_), Position::Packet(_)) => *skips.entry(Skipped::Foreign).or_default() += 1,
                (Err(error), at) => errors.push((at, error.0.into())),
            }
        }
    });
    for (reason, count) in &skips {
        eprintln!("bruit: skipped {count} packet{}: {reason}", if *count == 1 { "" } else { "s" });
    }
    let is_unreadable = decoded_count == 0 && skips.keys().any(|reason| reason.is_unreadable());
    errors.sort_by_key(|(at, _)| match at {
        Position::Line(n) | Position::Packet(n) => *n,
    });
    for (at, error) in errors.iter() {
        eprintln!("bruit: {name}, {at}: {error}");
    }
    Ok(if errors.is_empty() && !is_unreadable {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(exit::BAD_CONFIG)
    })
}

fn print(found: &Datagram, decoded: &Decoded, format: Format) {
    match format {
        Format::Json => output::json(&object(found, decoded)),
        Format::Text => println!("{}", line(found, decoded)),
    }
}

fn object(found: &Datagram, decoded: &Decoded) -> serde_json::Value {
    let mut value = json!({
        "bytes": found.bytes.len(),
        "sender": decoded.sender,
        "sealed": decoded.sealed.is_some(),
        "verified": decoded.verified,
        "messages": decoded.notes.as_ref().map(|notes| {
            notes
                .iter()
                .map(|note| json!({ "kind": note.kind, "text": note.text }))
                .collect::<Vec<_>>()
        }),
        "unreadable": decoded.unreadable,
    });
    match found.at {
        Position::Line(n) => value["line"] = n.into(),
        Position::Packet(n) => value["packet"] = n.into(),
    }
    if let Some((at, from, to)) = found.seen {
        value["at_us"] = at.into();
        value["from"] = from.to_string().into();
        value["to"] = to.to_string().into();
    }
    if let Some(sealed) = &decoded.sealed {
        value["key"] = json!({ "low_bits": sealed.key, "id": sealed.key_id });
        value["session"] = format!("{:016x}", sealed.session).into();
        value["counter"] = sealed.counter.into();
        value["hello"] = sealed.hello.into();
        value["group"] = sealed.group.into();
    }
    value
}

/// Formats a packet as one line. Its contents are untrusted, so control characters are escaped.
fn line(found: &Datagram, decoded: &Decoded) -> String {
    let mut parts = vec![found.at.to_string()];
    if let Some((at, from, to)) = found.seen {
        parts.push(format!("{}.{:06} {from} > {to}", at / 1_000_000, at % 1_000_000));
    }
    parts.push(format!("{} B", found.bytes.len()));
    if let Some(sealed) = &decoded.sealed {
        parts.push(sealed.to_string());
    }
    parts.extend(decoded.sender.as_ref().map(|sender| format!("from {sender}")));
    if decoded.verified == Some(false) {
        parts.push("not verified, the receiver is not known".into());
    }
    let messages = match &decoded.notes {
        Some(notes) if notes.is_empty() => "no messages".into(),
        Some(notes) => notes.iter().map(|note| note.text.as_str()).collect::<Vec<_>>().join("; "),
        None => "not decrypted".into(),
    };
    let error = decoded.unreadable.as_ref().map(|error| format!("; {error}")).unwrap_or_default();
    crate::text::sanitize(&format!("{}: {messages}{error}", parts.join("  ")))
}
