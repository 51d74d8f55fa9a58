//! The arguments of `bruit decode`.

use clap::Args;
use std::path::PathBuf;

#[derive(Args, Debug)]
pub(crate) struct DecodeOptions {
    /// A pcap or pcapng file, or text with one datagram per line in hex. `-` reads standard input.
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// The cluster's key file, for decryption. Without it, only the headers of encrypted packets
    /// are shown.
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// The cluster's label.
    #[arg(long, default_value = "")]
    pub(crate) label: String,
    /// A receiver's session id in hex, to decrypt packets sent to it. Sessions that send in the
    /// capture are found automatically.
    #[arg(long, value_name = "HEX", value_parser = hex_u64)]
    pub(crate) session: Vec<u64>,
    /// A node name to show in place of its id. Names that occur in the capture are found
    /// automatically.
    #[arg(long, value_name = "NAME")]
    pub(crate) node: Vec<String>,
}

fn hex_u64(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16).map_err(|_| "expected up to 16 hexadecimal digits".into())
}
