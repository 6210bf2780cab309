//! The groups of the help, and the location of each command's file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::common::program;

fn output(args: &[&str]) -> String {
    let output = program().args(args).output().unwrap();
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Each command of the help, with the title of its group.
fn titles() -> BTreeMap<String, String> {
    let help = output(&["--help"]);
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let (mut titles, mut title) = (BTreeMap::new(), "");
    for line in listed.take_while(|line| line.is_empty() || line.starts_with("  ")).map(str::trim) {
        match line.split_once("  ") {
            Some(("help", _)) => {}
            Some((name, _)) => assert!(titles.insert(name.to_owned(), title.to_owned()).is_none(), "{name}"),
            None => title = line,
        }
    }
    titles
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The first line of a command's file names the command.
#[test]
fn each_command_has_its_file_in_the_folder_of_its_group() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/commands");
    let titles = titles();
    let mut without_file = titles.clone();
    for file in files(&root) {
        let text = std::fs::read_to_string(&file).unwrap();
        let Some(named) = text.strip_prefix("//! `holdfast ") else { continue };
        let name = named.split([' ', '`']).next().unwrap();
        let location = file.strip_prefix(&root).unwrap().with_extension("");
        let location: Vec<_> = location.iter().map(|part| part.to_str().unwrap()).collect();
        let title = titles.get(name).unwrap_or_else(|| panic!("{name} is in no group of the help"));
        assert!(title.to_lowercase().starts_with(location[0]), "{location:?} is in the group {title:?}");
        assert_eq!(location.get(1), Some(&name.replace('-', "_").as_str()), "{location:?}");
        without_file.remove(name);
    }
    assert_eq!(without_file, BTreeMap::new());
}

#[test]
fn each_command_has_its_own_help_and_is_completed() {
    let (all, script) = (output(&["help"]), output(&["completion", "fish"]));
    for name in titles().keys() {
        let help = output(&["help", name]);
        assert!(help.contains(&format!("Usage: holdfast {name}")), "{help}");
        assert!(all.contains(&format!("  {}\n", help.lines().next().unwrap())), "{help}");
        assert!(script.contains(&format!("-a \"{name}\"")), "{name}");
    }
}
