//! The `match` of routes and limits.

use super::labels::DeclaredLabels;
use super::reader::{Fields, PlanNode, Problems, shorten};
use crate::ids::{check_beginning, check_text, is_within_id};
use crate::labels::KEY;
use crate::limits::{NAME_BYTES_MAX, PATTERNS_PER_MATCH_MAX};
use crate::plan::{Audience, Match, Target};
use crate::rules::{AUDIENCES, LABELS, Need, PROVIDER_QUOTAS};

/// Reads `{route: …, model: …, region: …}`; each a pattern or a list of them.
pub(super) fn read_match(node: &PlanNode<'_>, problems: &mut Problems) -> Match {
    read_parts(&node.fields(problems, &["route", "model", "region"]), problems)
}

/// Reads the match of a limit, which may also have `tenant`, `tier` and `labels`, or else `upstream`.
pub(super) fn read_limit_match(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    declared: &DeclaredLabels,
) -> (Match, Audience, Target) {
    let fields = node.fields(problems, &["route", "model", "region", "tenant", "tier", "labels", "upstream"]);
    let audience = read_audience(&fields, problems, declared);
    let matches = read_parts(&fields, problems);
    let Some(upstream) = fields.get_since(problems, "upstream", PROVIDER_QUOTAS) else {
        return (matches, audience, Target::Requests);
    };
    for other in ["route", "region", "tenant", "tier", "labels"].into_iter().filter_map(|key| fields.get(key))
    {
        other.complain(problems, "cannot stand beside upstream; only model can");
    }
    (matches, audience, Target::Upstreams(read_patterns(upstream, problems)))
}

/// Reads `tenant`, `tier` and `labels` of a match.
pub(super) fn read_audience(
    fields: &Fields<'_>,
    problems: &mut Problems,
    declared: &DeclaredLabels,
) -> Audience {
    let mut part = |key| {
        fields
            .get_since(problems, key, AUDIENCES)
            .map(|node| read_patterns(node, problems))
            .unwrap_or_default()
    };
    let mut audience = Audience { tenant: part("tenant"), tier: part("tier"), ..Audience::default() };
    if let Some(node) = fields.get_since(problems, "labels", LABELS) {
        for (entry, node) in node.entries(problems, "a mapping from labels to patterns") {
            if entry.key != KEY && !declared.contains_key(&entry.key) {
                let hint = problems.hint(&entry.key, declared.keys().map(String::as_str).chain([KEY]));
                problems.add(entry.line, &node.path, format!("is not a label of the plan{hint}"));
            }
            audience.labels.insert(entry.key.clone(), read_patterns(&node, problems));
        }
    }
    audience
}

fn read_parts(fields: &Fields<'_>, problems: &mut Problems) -> Match {
    let mut part = |key| fields.get(key).map(|node| read_patterns(node, problems)).unwrap_or_default();
    Match { route: part("route"), model: part("model"), region: part("region") }
}

pub(super) fn read_patterns(node: &PlanNode<'_>, problems: &mut Problems) -> Vec<String> {
    let items = node.items();
    if node.is_list() && items.is_empty() {
        node.complain(
            problems,
            "is an empty list, which nothing would match; leave the part out to match everything",
        );
    }
    if items.len() > PATTERNS_PER_MATCH_MAX {
        node.complain(
            problems,
            format!("has {} patterns; at most {PATTERNS_PER_MATCH_MAX} are possible", items.len()),
        );
        return Vec::new();
    }
    items.iter().filter_map(|item| read_pattern(item, problems)).collect()
}

pub(super) fn read_pattern(node: &PlanNode<'_>, problems: &mut Problems) -> Option<String> {
    let (text, _) = node.scalar(problems, "a pattern such as chat.* or a list of them")?;
    match check_pattern(text, problems) {
        Ok(()) => Some(text.to_owned()),
        Err(problem) => {
            node.complain(problems, problem);
            None
        }
    }
}

/// Checks the syntax of a pattern. If earlier releases cannot read it, records that the plan needs a later rules
/// version.
pub(super) fn check_pattern(text: &str, problems: &mut Problems) -> Result<(), String> {
    let mut literal = String::with_capacity(text.len());
    let mut is_prefix = false;
    let mut rest = text.chars();
    while let Some(next) = rest.next() {
        match next {
            '*' if rest.as_str().is_empty() => is_prefix = true,
            '*' => {
                let rule = "a pattern is a name, or the beginning of one and * at the end";
                return Err(format!(
                    "is {:?} with '*'; {rule}; for a * in the name, write \\*",
                    shorten(text)
                ));
            }
            '\\' => match rest.next() {
                Some(escaped @ ('*' | '\\')) => literal.push(escaped),
                _ => {
                    return Err(format!(
                        "is {} with a single \\; for a \\ in the name, write \\\\",
                        shorten(text)
                    ));
                }
            },
            _ => literal.push(next),
        }
    }
    let checked = if is_prefix { check_beginning(&literal) } else { check_text(&literal) };
    checked.map_err(|error| error.to_string())?;
    // Earlier releases also accepted patterns whose first character was not valid at the start of a name.
    if !is_within_id(text.trim_suffix('*')) || text.len() > NAME_BYTES_MAX {
        problems.needs.add(Need::from_name("pattern", text));
    }
    Ok(())
}
