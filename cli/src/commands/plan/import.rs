//! `holdfast import`: makes a plan from the limits of another gateway.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use serde_json::json;

use super::{problems, read_text, wrong_document};
use crate::failure::{Failure, Outcome};
use crate::import::{self, Exports, Imported, Notes, PriceList};
use crate::settings::Settings;

/// Longest file, bytes. LiteLLM's price list has 5 MB.
const FILE_BYTES_MAX: usize = 64 << 20;

/// How many ignored settings a text names.
const IGNORED_SHOWN_MAX: usize = 5;

/// Commands that import.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Make a plan from the configuration of a LiteLLM proxy
    ///
    /// Every request begins in the shadow lane, so nobody is refused. What does not fit into a plan is listed by line on standard
    /// error. LiteLLM has teams, keys and users in its database: save the answers of its API (/team/list,
    /// /key/list?return_full_object=true&size=100, /user/list?page_size=100, /organization/list) and name these files, too.
    #[command(name = "litellm")]
    LiteLlm(LiteLlm),
}

/// Options of `import litellm`.
#[derive(Debug, clap::Args)]
pub struct LiteLlm {
    /// The proxy's configuration, config.yaml; - reads standard input
    file: PathBuf,
    /// Write the plan to this new file, and the commands that create keys to standard output
    #[arg(long, value_name = "PLAN")]
    out: Option<PathBuf>,
    /// A saved answer of /team/list; may be repeated
    #[arg(long, value_name = "FILE")]
    teams: Vec<PathBuf>,
    /// A saved answer of /key/list?return_full_object=true; may be repeated, since it has pages
    #[arg(long, value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// A saved answer of /user/list; may be repeated, since it has pages
    #[arg(long, value_name = "FILE")]
    users: Vec<PathBuf>,
    /// A saved answer of /organization/list
    #[arg(long, value_name = "FILE")]
    organizations: Vec<PathBuf>,
    /// LiteLLM's price list, model_prices_and_context_window.json, for models without a price in the configuration
    #[arg(long, value_name = "FILE")]
    prices: Option<PathBuf>,
}

/// Runs the command.
pub fn run(settings: &Settings, command: Command) -> Outcome {
    let Command::LiteLlm(args) = command;
    let mut notes = Notes::default();
    let config = import::load(&args.file, &|path| read_text(path, FILE_BYTES_MAX), &mut notes)?;
    let exports = Exports {
        teams: read_exports(&args.teams)?,
        keys: read_exports(&args.keys)?,
        users: read_exports(&args.users)?,
        organizations: read_exports(&args.organizations)?,
    };
    let list = args.prices.as_deref().map(read_prices).transpose()?;
    let source = import::name_of(&args.file);
    let imported = import::import(&source, &config, &exports, list.as_ref(), &mut notes);
    let found = problems(&imported.document);
    if !found.is_empty() {
        return Err(wrong_document(Path::new("the plan"), &found)
            .advise("Nothing was written. Change these limits in LiteLLM's files, or leave them out."));
    }
    if let Some(out) = &args.out {
        write_new(out, &imported.document)?;
    }
    show(settings, &args, &imported, &notes)
}

fn read_exports(files: &[PathBuf]) -> Outcome<Vec<import::Node>> {
    let read = |file: &PathBuf| {
        let text = read_text(file, FILE_BYTES_MAX)?;
        import::read_export(&text, file).ok_or_else(|| {
            Failure::failed(format!("{} is not the JSON of an answer of LiteLLM's API", file.display()))
        })
    };
    files.iter().map(read).collect()
}

fn read_prices(file: &Path) -> Outcome<PriceList> {
    PriceList::read(&read_text(file, FILE_BYTES_MAX)?)
        .ok_or_else(|| Failure::failed(format!("{} is not a price list of LiteLLM", file.display())))
}

/// Writes a new file. Never overwrites one, since the user may have edited the plan. An existing file with the same content is
/// accepted.
fn write_new(path: &Path, text: &str) -> Outcome {
    let cannot = |error: std::io::Error| Failure::failed(format!("cannot write {}: {error}", path.display()));
    match OpenOptions::new().write(true).create_new(true).open(path) {
        Ok(mut file) => {
            let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
            if written.is_err() {
                // Remove the incomplete plan. If the removal fails too, report only the first error.
                std::fs::remove_file(path).ok();
            }
            written.map_err(cannot)
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            match std::fs::read(path).is_ok_and(|known| known == text.as_bytes()) {
                true => Ok(()),
                false => {
                    Err(Failure::failed(format!("{} is there already, with other content", path.display()))
                        .advise("Nothing was written. Name another file, or remove this one."))
                }
            }
        }
        Err(error) => Err(cannot(error)),
    }
}

/// Shows the plan, or the commands for keys if the plan went to a file.
fn show(settings: &Settings, args: &LiteLlm, imported: &Imported, notes: &Notes) -> Outcome {
    let commands: Vec<String> = imported.credentials.iter().map(import::command).collect();
    let missing = [("teams", &args.teams), ("keys", &args.keys), ("users", &args.users)];
    let missing = missing.into_iter().filter(|(_, files)| files.is_empty()).map(|(name, _)| name);
    let missing: Vec<&str> = missing.collect();
    let mut document = json!({
        "limits": imported.limits,
        "models": imported.models,
        "tenants": imported.tenants,
        "notes": notes.document(),
        "key_commands": commands,
        "not_given": missing,
        "ignored": imported.ignored,
    });
    if args.out.is_none() {
        document["document"] = imported.document.as_str().into();
    }
    if settings.output.is_json() {
        return settings.output.show(&document, String::new);
    }
    eprint!("{}", notes.text());
    if !imported.ignored.is_empty() {
        let some: Vec<&str> = imported.ignored.iter().take(IGNORED_SHOWN_MAX).map(String::as_str).collect();
        let more = if imported.ignored.len() > IGNORED_SHOWN_MAX { ", …" } else { "" };
        let some = crate::show::one_line(&some.join(", "));
        eprintln!("{} settings limit nothing and are left out: {some}{more}", imported.ignored.len());
    }
    if !missing.is_empty() {
        eprintln!(
            "LiteLLM has {} in its database. To import them, save the answers of its API and name the files: \
             `holdfast import litellm --help` says how.",
            missing.join(", ")
        );
    }
    let commands: String = commands.iter().map(|command| format!("{command}\n")).collect();
    let about = match commands.is_empty() {
        true => String::new(),
        false => {
            format!("# These commands create the keys anew. Each prints its new secret once.\n{commands}")
        }
    };
    let Some(out) = &args.out else {
        eprint!("{about}");
        return settings.output.show(&document, || imported.document.clone());
    };
    eprintln!(
        "{}: {} limits, {} models, {} tenants",
        out.display(),
        imported.limits,
        imported.models,
        imported.tenants
    );
    settings.output.show(&document, || about)
}
