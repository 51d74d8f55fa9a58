//! Checks at the start that a command can run. An event is never repeated, so a mistake would
//! otherwise use events up.

use rustix::fs::{Access, access};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// How much of a file is examined. Linux reads 256 bytes for the `#!` line.
const HEAD_SIZE: u64 = 1024;
const BYTE_ORDER_MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];

/// Returns why the program of a command cannot run, if it cannot.
pub(in crate::client) fn check(command: &[OsString]) -> Result<(), String> {
    let program: &OsStr = command.first().ok_or("the command is empty")?;
    let has_space = program.as_bytes().contains(&b' ');
    let hint =
        if has_space { ": a command runs without a shell, so separate its arguments" } else { "" };
    let path =
        locate(program).map_err(|problem| format!("the program {program:?} {problem}{hint}"))?;
    let mut head = Vec::new();
    // A binary need not be readable.
    _ = File::open(path).and_then(|file| file.take(HEAD_SIZE).read_to_end(&mut head));
    check_script(&head).map_err(|problem| format!("the script {program:?} {problem}"))
}

fn is_executable(path: &Path) -> bool {
    path.is_file() && access(path, Access::EXEC_OK).is_ok()
}

fn locate(program: &OsStr) -> Result<PathBuf, &'static str> {
    if program.as_bytes().contains(&b'/') {
        return Some(PathBuf::from(program))
            .filter(|path| is_executable(path))
            .ok_or("is not an executable file");
    }
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    std::env::split_paths(&path)
        .map(|directory| directory.join(program))
        .find(|path| is_executable(path))
        .ok_or("is not in PATH")
}

/// Checks the beginning of a file, unless it is a binary.
fn check_script(head: &[u8]) -> Result<(), String> {
    if BYTE_ORDER_MARKS.iter().any(|mark| head.starts_with(mark)) {
        return Err("begins with a byte order mark: save it as UTF-8 without one".into());
    }
    let line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if line.ends_with(b"\r") && !line.contains(&0) {
        return Err("has CR LF line endings: save it with LF".into());
    }
    let Some(line) = line.strip_prefix(b"#!") else { return Ok(()) };
    let mut words =
        line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).map(OsStr::from_bytes);
    let Some(interpreter) = words.next().map(Path::new) else { return Ok(()) };
    if !is_executable(interpreter) {
        return Err(format!(
            "names the interpreter {interpreter:?}, which is not an executable file"
        ));
    }
    let is_name =
        |word: &&OsStr| !word.as_bytes().starts_with(b"-") && !word.as_bytes().contains(&b'=');
    match words.next().filter(|word| interpreter.ends_with("env") && is_name(word)) {
        // Linux passes the rest of the line as one argument.
        Some(_) if cfg!(target_os = "linux") && words.next().is_some() => {
            Err("passes arguments to its interpreter through `env`, which needs `env -S` for that"
                .into())
        }
        Some(name) => locate(name)
            .map(drop)
            .map_err(|problem| format!("names the interpreter {name:?}, which {problem}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_that_cannot_run_are_refused_with_the_cause() {
        for (head, cause) in [
            ("#!/bin/sh\r\ntrue\r\n", "CR LF"),
            ("true\r\n", "CR LF"),
            #[cfg(target_os = "linux")]
            ("#!/usr/bin/env sh -e\n", "env -S"),
            ("\u{feff}#!/bin/sh\n", "byte order mark"),
            ("#!/no/such/shell -e\n", "\"/no/such/shell\", which is not an executable file"),
            ("#! /usr/bin/env no-such-shell\n", "\"no-such-shell\", which is not in PATH"),
        ] {
            assert!(
                check_script(head.as_bytes()).is_err_and(|problem| problem.contains(cause)),
                "{head:?}"
            );
        }
        for head in [
            "",
            "true\n",
            "#!/bin/sh -e\necho '\r'\n",
            "#!/usr/bin/env sh",
            "#!/usr/bin/env -S sh -e\n",
            "\x7fELF\0\r\n",
        ] {
            assert_eq!(check_script(head.as_bytes()), Ok(()), "{head:?}");
        }
    }
}
