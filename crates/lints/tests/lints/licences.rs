//! Checks that every published crate contains the licence files.

use super::imports::metadata;
use crate::debian::run;
use bruit_lints::root;
use std::path::Path;
use std::process::Command;

const LICENCES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

#[test]
fn every_packaged_crate_contains_the_licences() {
    let metadata = metadata();
    let packages = metadata["packages"].as_array().expect("packages");
    let published: Vec<_> =
        packages.iter().filter(|package| package["publish"].is_null()).collect();
    let mut list = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    list.args(["package", "--list", "--allow-dirty", "--offline"]).current_dir(root());
    for package in &published {
        list.args(["--package", package["name"].as_str().expect("a name")]);
        for licence in LICENCES {
            let file = Path::new(package["manifest_path"].as_str().expect("a path"))
                .with_file_name(licence);
            let is_same = std::fs::read(&file).ok()
                == Some(std::fs::read(root().join(licence)).expect(licence));
            assert!(
                is_same,
                "{} must be a symbolic link to the repository's {licence}",
                file.display()
            );
        }
    }
    let files = run(&mut list).expect("cargo lists the files of the packages");
    for licence in LICENCES {
        assert_eq!(
            files.lines().filter(|file| *file == licence).count(),
            published.len(),
            "a package leaves out {licence}"
        );
    }
}
