//! Reads a configuration with the files that it includes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_yaml::{At, Entry, Limits, Node, Problem, Value, read_merged};

use super::config;
use super::json;
use super::notes::{Note, Notes};
use super::setting::Setting;
use crate::failure::{Failure, Outcome};
use crate::show::one_line;

/// The key with the files to include.
const INCLUDE: &str = "include";

/// The maximum number of included files.
const INCLUDES_MAX: usize = 100;

/// The size of a file, with what its aliases repeat. LiteLLM's own settings need 8 levels.
const LIMITS: Limits = Limits { depth: 64, values: 300_000 };

/// Reads a configuration. As in LiteLLM, a list in an included file extends the list of the same name. Any other value replaces
/// the value of the same name. `read` reads the text of a file.
///
/// # Errors
/// A file cannot be read, is not valid YAML, or is not a configuration of LiteLLM's proxy.
pub fn load(path: &Path, read: &dyn Fn(&Path) -> Outcome<String>, notes: &mut Notes) -> Outcome<Node> {
    let file: Arc<str> = display_name(path).into();
    let root = parse(&read(path)?, &file, notes)?;
    let mut pending = list_includes(&root, path, notes);
    let at = root.at.clone();
    let Value::Map(mut fields) = root.value else {
        return Err(invalid_document(&at, "is not a mapping, so it is not a LiteLLM configuration"));
    };
    let canonical = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut known = BTreeSet::from([canonical(path)]);
    while !pending.is_empty() {
        let (declared, name, including_file) = pending.remove(0);
        // LiteLLM also finds files beside the first one.
        let beside = |path: &Path| path.parent().unwrap_or(Path::new("")).join(&name);
        let included_path = Some(beside(&including_file))
            .filter(|included_path| included_path.exists())
            .unwrap_or_else(|| beside(path));
        if !known.insert(canonical(&included_path)) {
            continue;
        }
        if known.len() > INCLUDES_MAX {
            return Err(invalid_document(&declared, &format!("is one of more than {INCLUDES_MAX} files")));
        }
        let text = read(&included_path)
            .map_err(|error| Failure::new(error.kind, format!("{declared}: {INCLUDE}: {}", error.problem)))?;
        let included = parse(&text, &one_line(&name).into(), notes)?;
        pending.extend(list_includes(&included, &included_path, notes));
        if let Value::Map(more) = included.value {
            for entry in more {
                merge(&mut fields, entry, notes);
            }
        }
    }
    let root = Node::new(at, Value::Map(fields));
    if !config::is_config(&root) {
        return Err(invalid_document(&root.at, "has no model_list and no settings of LiteLLM's proxy"));
    }
    Ok(root)
}

/// Reads one file as LiteLLM does. Notes keys that are there twice.
fn parse(document: &str, file: &Arc<str>, notes: &mut Notes) -> Outcome<Node> {
    let (root, duplicates) = read_merged(document, file, LIMITS).map_err(|error| {
        let at = At { file: Arc::clone(file), line: error.line };
        match error.problem {
            Problem::SecondDocument => invalid_document(&at, "has a second YAML document; LiteLLM reads one"),
            Problem::CollectionAsKey => invalid_document(&at, "has a list or a mapping as a key"),
            problem => invalid_document(&at, &problem.to_string()),
        }
    })?;
    for duplicate in duplicates {
        let text = format!("appears twice; as in LiteLLM, the one on line {} counts", duplicate.kept_line);
        notes.add(&duplicate.dropped, duplicate.key, text);
    }
    Ok(root)
}

fn invalid_document(at: &At, text: &str) -> Failure {
    Failure::failed(Note { at: at.clone(), path: "document".to_owned(), text: text.to_owned() }.to_string())
}

/// The includes of a file. Each has its location, the name of the included file, and the path of the including file.
fn list_includes(root: &Node, path: &Path, notes: &mut Notes) -> Vec<(At, String, PathBuf)> {
    let mut includes = Vec::new();
    let Some(list) = root.get(INCLUDE) else { return includes };
    if list.items().is_empty() {
        notes.add(&list.at, INCLUDE, "is not a list of files");
    }
    for entry in list.items() {
        match entry.text() {
            Some(name) => includes.push((entry.at.clone(), name.to_owned(), path.to_owned())),
            None => notes.add(&entry.at, INCLUDE, "is not a file name"),
        }
    }
    includes
}

fn merge(fields: &mut Vec<Entry>, entry: Entry, notes: &mut Notes) {
    if entry.key == INCLUDE {
        return;
    }
    let Some(known) = fields.iter_mut().find(|known| known.key == entry.key) else {
        fields.push(entry);
        return;
    };
    if let (Value::List(items), Value::List(more)) = (&mut known.node.value, &entry.node.value) {
        items.extend(more.iter().cloned());
        return;
    }
    notes.add(
        &known.node.at,
        &*entry.key,
        format!("is replaced by that of {}, as in LiteLLM", entry.node.at),
    );
    *known = entry;
}

/// Reads a saved response of LiteLLM's API. Returns `None` if the text is not JSON.
pub fn read_export(text: &str, path: &Path) -> Option<Node> {
    json::read(text, &display_name(path).into())
}

/// How notes and comments name a file. The folder is left out, so that a plan does not depend on it.
pub fn display_name(path: &Path) -> String {
    one_line(&path.file_name().unwrap_or(path.as_os_str()).to_string_lossy())
}
