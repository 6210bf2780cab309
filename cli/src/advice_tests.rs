//! Checks the commands, variables and settings that messages name against the parser and the configurations.
//! `tests/causes/advice.rs` runs the commands that are built from names.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use holdfast_config::{env_name, keys};
use holdfast_gateway::GatewayConfig;
use holdfast_node::config::NodeConfig;

use crate::args::Cli;

const ALERT_RULES: &str = "scripts/ops/alerts.yaml";

const SOURCES: [&str; 8] =
    ["cli/src", "client/src", "gateway/src", "ledger/src", "node/src", "proto/src", "support", ALERT_RULES];

const ULID: &str = "01ARZ3NDEKTSV4RRFFQ69G5FAV";

/// Values for the placeholders that the parser does not take as they are. Any other `{…}` becomes `1`.
const SAMPLES: [(&str, &str); 9] = [
    ("NEW-ID", "4"),
    ("NODE-ID", "1"),
    ("HOST:PORT", "localhost:7402"),
    ("AMOUNT", "5"),
    ("{booking}", ULID),
    ("{KEY}", "key"),
    ("{flags}", " --tenant web"),
    ("{id}", ULID),
    (" ID", " 01ARZ3NDEKTSV4RRFFQ69G5FAV"),
];

/// The product's files, each with its text without comments and tests.
fn sources() -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut open = Vec::from(SOURCES.map(|source| root.join(source)));
    let mut found = Vec::new();
    while let Some(path) = open.pop() {
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.contains("test") {
            continue;
        }
        if path.is_dir() {
            open.extend(std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if [".rs", ".js", ".yaml"].iter().any(|end| name.ends_with(end)) {
            let text = strip_to_code(&std::fs::read_to_string(&path).unwrap());
            found.push((path, text));
        }
    }
    found
}

/// Also joins the lines of a continued string.
fn strip_to_code(file: &str) -> String {
    let mut code = String::new();
    for line in file.lines().take_while(|line| *line != "mod tests {").map(str::trim_start) {
        if ["//", "/*", "* ", "#"].iter().any(|comment| line.starts_with(comment)) {
            continue;
        }
        code += line.trim_suffix('\\');
        if !line.ends_with('\\') {
            code.push('\n');
        }
    }
    code
}

/// The arguments of a command, with values for its placeholders.
fn fill_in(command: &str) -> Vec<String> {
    let mut text = command.replace("\\\"", "\"");
    for (placeholder, sample) in SAMPLES {
        text = text.replace(placeholder, sample);
    }
    let mut words = vec![String::new()];
    let mut is_quoted = false;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let word = words.last_mut().unwrap();
        match character {
            '\'' | '"' => is_quoted = !is_quoted,
            ' ' if !is_quoted => words.push(String::new()),
            '{' => {
                characters.find(|next| *next == '}');
                // Directly after a word, it stands for further flags.
                if word.is_empty() || word.ends_with('=') {
                    word.push('1');
                }
            }
            other => word.push(other),
        }
    }
    words
}

/// Why the parser refuses the command. A sentence may name a command without its arguments, unless `must_be_whole`.
fn find_mistake(program: &mut clap::Command, command: &str, must_be_whole: bool) -> Option<String> {
    let error = program.try_get_matches_from_mut(fill_in(command)).err()?;
    let is_only_name =
        command.split(' ').skip(1).try_fold(&*program, |parent, word| parent.find_subcommand(word)).is_some();
    let is_fine = match error.kind() {
        ErrorKind::DisplayHelp => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_only_name && !must_be_whole,
        _ => false,
    };
    (!is_fine).then(|| error.to_string())
}

/// Runs `check` with the parser, which needs more stack in a debug build than a test's thread has.
fn with_program(check: fn(clap::Command)) {
    let thread = std::thread::Builder::new().stack_size(16 << 20);
    thread.spawn(move || check(Cli::with_commands())).unwrap().join().unwrap();
}

#[test]
fn the_parser_takes_each_command_that_a_message_names() {
    with_program(|mut program| {
        let mut mistakes = Vec::new();
        let mut count = 0;
        for (path, text) in sources() {
            for (at, _) in text.match_indices("holdfast ") {
                let (before, rest) = text.split_at(at);
                let Some(before) = before.strip_suffix(['`', '“']) else { continue };
                let command = rest.split(['`', '”', '\n']).next().unwrap();
                // The name of this command is known only at run time.
                if command == "holdfast cert {role}" {
                    continue;
                }
                let is_order = ["run ", "Run ", "until ", "Next: "].iter().any(|word| before.ends_with(word));
                let must_be_whole = is_order || path.ends_with(ALERT_RULES);
                if let Some(mistake) = find_mistake(&mut program, command, must_be_whole) {
                    mistakes.push(format!("{}: `{command}`: {mistake}", path.display()));
                }
                count += 1;
            }
        }
        assert!(count > 100, "only {count} commands were found");
        assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
    });
}

#[test]
fn wrong_commands_are_found() {
    with_program(|mut program| {
        for wrong in
            ["holdfast person thaw", "holdfast status --no-such-flag", "holdfast person unfreeze ada"]
        {
            assert!(find_mistake(&mut program, wrong, false).is_some(), "{wrong}");
        }
        assert!(find_mistake(&mut program, "holdfast person unfreeze", true).is_some());
    });
}

#[test]
fn the_program_reads_each_variable_that_a_message_names() {
    with_program(|mut program| {
        program.build();
        // The first two are prefixes. Codex reads the third, as the console's settings for it say.
        let mut known = BTreeSet::from(["HOLDFAST_", "HOLDFAST_GATEWAY_", "HOLDFAST_KEY"].map(String::from));
        // The SDKs read these.
        known.extend(["HOLDFAST_URL", "HOLDFAST_API_KEY"].map(String::from));
        known.extend(keys::<NodeConfig>().iter().map(|key| env_name::<NodeConfig>(key)));
        known.extend(keys::<GatewayConfig>().iter().map(|key| env_name::<GatewayConfig>(key)));
        let mut open = vec![&program];
        while let Some(command) = open.pop() {
            let variables = command.get_arguments().filter_map(clap::Arg::get_env);
            known.extend(variables.map(|name| name.to_string_lossy().into_owned()));
            open.extend(command.get_subcommands());
        }
        for (path, text) in sources() {
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            for name in words.filter(|word| word.starts_with("HOLDFAST_")) {
                assert!(known.contains(name) || name.starts_with("HOLDFAST_TEST_"), "{path:?} names {name}");
            }
        }
    });
}

#[test]
fn each_setting_that_a_message_names_exists() {
    let known = [keys::<NodeConfig>(), keys::<GatewayConfig>()].concat();
    let tables: BTreeSet<&str> = known.iter().filter_map(|key| Some(key.split_once('.')?.0)).collect();
    let mut count = 0;
    for (path, text) in sources().iter().filter(|(path, _)| path.extension().unwrap() != "js") {
        let text = text.replace("\\\"", "").replace("'\"'", "");
        let strings = text.lines().flat_map(|line| line.split('"').skip(1).step_by(2));
        let sentences = strings.filter(|string| string.split(' ').count() > 3);
        for word in sentences.flat_map(|sentence| sentence.split(' ')) {
            let name = word.trim_matches(['`', '(', ')', ',', '.', ':', ';']);
            let Some((table, key)) = name.split_once('.') else { continue };
            let is_key = key.chars().all(|c| c.is_ascii_lowercase() || c == '_');
            // Without one of these marks, it may be the name of a file or a host.
            let is_marked = word.starts_with('`') || key.contains('_');
            if tables.contains(table) && is_key && is_marked {
                let prefix = format!("{name}.");
                let exists = known.iter().any(|key| key == name || key.starts_with(&prefix));
                assert!(exists, "{path:?} names {name}");
                count += 1;
            }
        }
    }
    assert!(count > 20, "only {count} settings were found");
}
