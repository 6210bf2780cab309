//! Compares the names of an act with known names, and words the result.

use std::borrow::Cow;
use std::collections::HashMap;

use holdfast_ledger::Labels;
use holdfast_ledger::ids::{ModelName, RegionName, TenantId, UserId};
use holdfast_ledger::labels::{KEY, LineageId};
use holdfast_ledger::record::FreezeScope;
use holdfast_proto::spelling::Spelling;
use holdfast_proto::v1;
use unicode_normalization::UnicodeNormalization;

use crate::limits::TWIN_SPELLINGS_MAX;

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NameKind {
    Tenant,
    User,
    Key,
    Model,
    Route,
    Region,
    LabelValue,
    Limit,
}

const KINDS: usize = NameKind::Limit as usize + 1;

/// One name of an act or a row.
#[derive(Clone, Copy)]
struct Name<'a> {
    kind: NameKind,
    text: &'a str,
    /// The label that it is a value of. Empty for the other kinds.
    label: &'a str,
}

/// The names in an act, or in a row of the book.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Names<'a> {
    pub(super) tenant: Option<&'a str>,
    pub(super) user: Option<&'a str>,
    pub(super) key: Option<&'a str>,
    pub(super) model: Option<&'a str>,
    pub(super) route: Option<&'a str>,
    pub(super) region: Option<&'a str>,
    pub(super) limit: Option<&'a str>,
    pub(super) labels: Option<&'a Labels>,
    /// More labels. A lineage could give its own as [`Labels`] only by a copy.
    pub(super) labels_of: Option<&'a LineageId>,
    /// The labels whose values are left out.
    pub(super) skipped_labels: &'a [&'a str],
}

impl<'a> Names<'a> {
    pub(super) fn from_subject(tenant: &'a TenantId, user: Option<&'a UserId>) -> Self {
        Names { tenant: Some(tenant.as_str()), user: user.map(UserId::as_str), ..Names::default() }
    }

    pub(super) fn from_freeze(scope: &'a FreezeScope, labels: &'a Labels) -> Self {
        Names {
            key: labels.get(KEY),
            model: scope.model.as_ref().map(ModelName::as_str),
            route: scope.only_route().map(|route| route.as_str()),
            region: scope.region.as_ref().map(RegionName::as_str),
            labels: Some(labels),
            ..Names::from_subject(&scope.tenant, scope.user.as_ref())
        }
    }

    pub(super) fn from_lineage(lineage: &'a LineageId) -> Self {
        let [route, model, region] = lineage.built_in();
        Names {
            tenant: lineage.tenant.as_ref().map(TenantId::as_str),
            user: lineage.user.as_ref().map(UserId::as_str),
            key: lineage.each_label().find(|(name, _)| *name == KEY).map(|(_, value)| value),
            model,
            route,
            region,
            limit: Some(lineage.limit.as_str()),
            labels: None,
            labels_of: Some(lineage),
            skipped_labels: &[],
        }
    }

    fn list(self) -> impl Iterator<Item = Name<'a>> {
        let fields = [
            (NameKind::Tenant, self.tenant),
            (NameKind::User, self.user),
            (NameKind::Key, self.key),
            (NameKind::Model, self.model),
            (NameKind::Route, self.route),
            (NameKind::Region, self.region),
            (NameKind::Limit, self.limit),
        ];
        let names = fields.into_iter().filter_map(|(kind, text)| Some(Name { kind, text: text?, label: "" }));
        let labels = self.labels.into_iter().flat_map(Labels::iter);
        let values = labels
            .chain(self.labels_of.into_iter().flat_map(LineageId::each_label))
            .filter(move |(label, _)| *label != KEY && !self.skipped_labels.contains(label))
            .map(|(label, text)| Name { kind: NameKind::LabelValue, text, label });
        names.chain(values)
    }
}

/// A name of the act, with what was found about it.
#[derive(Clone)]
struct Candidate {
    /// The position of its act among the merged ones.
    act: usize,
    /// The position of its subject in the request.
    subject: u32,
    kind: NameKind,
    name: String,
    label: String,
    /// For a user or a label's value: the tenant whose names it is compared with. `None`: all tenants.
    tenant: Option<String>,
    other_spelling: Option<String>,
}

impl Candidate {
    fn is_comparable(&self, other: Name<'_>, tenant: Option<&str>) -> bool {
        // The plan's values of a label apply to all tenants.
        let is_shared = self.kind == NameKind::LabelValue && tenant.is_none();
        let is_in_tenant = self.tenant.is_none() || self.tenant.as_deref() == tenant;
        self.kind == other.kind && self.label == other.label && (is_shared || is_in_tenant)
    }

    fn is_same(&self, name: &str, spelling: Spelling) -> bool {
        if self.kind == NameKind::User && spelling == Spelling::LowerCase {
            return self.name.eq_ignore_ascii_case(name);
        }
        self.name == name
    }

    fn describe(&self, other: &str) -> v1::Twin {
        let label_value = format!("{} value", self.label);
        let (kind, if_both_are_meant) = match self.kind {
            NameKind::Tenant => ("tenant", "create a key for the new tenant"),
            NameKind::User => ("user", "create a key for the new user"),
            NameKind::Key => ("key", "create the new key"),
            NameKind::Model => ("model", "add the new model to the plan"),
            NameKind::Route => ("route", "add the new route to the plan"),
            NameKind::Region => ("region", "add the new region to the plan"),
            NameKind::LabelValue => (label_value.as_str(), "give the new value to a tenant, key or request"),
            NameKind::Limit => ("limit", "add the new limit to the plan"),
        };
        let name = quote_visibly(&self.name);
        let other = quote_visibly(other);
        let difference = format!("differs from {other} only in case, spaces or invisible characters");
        v1::Twin {
            subject: self.subject,
            warning: format!(
                "the new {kind} {name} {difference}; these are two {kind}s, and a budget, freeze or removal of \
                 one does not apply to the other"
            ),
            refusal: format!(
                "the {kind} {name} is unknown, and {difference}; use that spelling, or, if you mean both, first \
                 {if_both_are_meant}"
            ),
        }
    }
}

/// The state of a search for twins. A known name costs one lookup, however many names the act has.
#[derive(Clone)]
pub(super) struct Comparison {
    acts: usize,
    spelling: Spelling,
    /// The names that are not known yet, by the result of [`fold`].
    candidates: HashMap<String, Vec<Candidate>>,
    /// A bit for each ASCII character with which a key of `candidates` ends.
    endings: u128,
    /// For each kind, how many candidates are not known yet.
    unknown: [usize; KINDS],
    /// Whether the act sets a freeze. An operator's earlier typo must not prevent that.
    pub(super) is_freeze: bool,
}

impl Comparison {
    pub(super) fn new(subjects: &[Names<'_>], spelling: Spelling) -> Self {
        let mut comparison = Comparison {
            acts: 1,
            spelling,
            candidates: HashMap::new(),
            endings: 0,
            unknown: [0; KINDS],
            is_freeze: false,
        };
        for (subject, names) in (0..).zip(subjects) {
            for name in names.list() {
                comparison.add(subject, name, names.tenant);
            }
        }
        comparison
    }

    fn add(&mut self, subject: u32, name: Name<'_>, tenant: Option<&str>) {
        let Name { kind, text, label } = name;
        let spelling = self.spelling;
        let folded = fold(text);
        self.endings |= find_ending(&folded).unwrap_or(0);
        let group = self.candidates.entry(folded.into_owned()).or_default();
        let is_repeated = group
            .iter()
            .any(|earlier| earlier.is_comparable(name, tenant) && earlier.is_same(text, spelling));
        if is_repeated || group.len() >= TWIN_SPELLINGS_MAX {
            return;
        }
        // One import can bring both spellings.
        let earlier = group.iter().find(|earlier| earlier.is_comparable(name, tenant));
        let other_spelling = earlier.map(|earlier| earlier.name.clone());
        let tenant =
            tenant.filter(|_| matches!(kind, NameKind::User | NameKind::LabelValue)).map(str::to_owned);
        group.push(Candidate {
            act: 0,
            subject,
            kind,
            name: text.to_owned(),
            label: label.to_owned(),
            tenant,
            other_spelling,
        });
        self.unknown[kind as usize] += 1;
    }

    /// Appends the acts of `other`. The names of different acts are not compared with each other.
    pub(super) fn merge(mut self, other: Comparison) -> Comparison {
        for (folded, group) in other.candidates {
            for candidate in &group {
                self.unknown[candidate.kind as usize] += 1;
            }
            let moved =
                group.into_iter().map(|candidate| Candidate { act: self.acts + candidate.act, ..candidate });
            self.candidates.entry(folded).or_default().extend(moved);
        }
        self.acts += other.acts;
        self.endings |= other.endings;
        self
    }

    pub(super) fn knows_all(&self) -> bool {
        self.unknown == [0; KINDS]
    }

    /// Compares the names of a row, if the caller sees it. `is_visible` is called only for rows that match.
    pub(super) fn compare(&mut self, row: Names<'_>, is_visible: impl Fn() -> bool) {
        self.compare_row(row, true, is_visible);
    }

    /// Compares the names of a freeze or an amount, which an operator may have misspelled.
    pub(super) fn compare_setting(&mut self, row: Names<'_>, is_visible: impl Fn() -> bool) {
        self.compare_row(row, !self.is_freeze, is_visible);
    }

    /// Compares names that the caller may use, but that a message may show only if `may_be_shown`.
    pub(super) fn compare_usable(&mut self, row: Names<'_>, may_be_shown: bool) {
        self.compare_row(row, may_be_shown, || true);
    }

    fn compare_row(&mut self, row: Names<'_>, may_be_shown: bool, is_visible: impl Fn() -> bool) {
        for name in row.list() {
            let Name { kind, text, .. } = name;
            if self.unknown[kind as usize] == 0
                || find_ending(text).is_some_and(|bit| self.endings & bit == 0)
            {
                continue;
            }
            let Some(group) = self.candidates.get_mut(&*fold(text)) else { continue };
            if !is_visible() {
                return;
            }
            group.retain_mut(|candidate| {
                if !candidate.is_comparable(name, row.tenant) {
                    return true;
                }
                let is_known = candidate.is_same(text, self.spelling);
                if is_known {
                    self.unknown[kind as usize] -= 1;
                } else if may_be_shown && candidate.other_spelling.is_none() {
                    candidate.other_spelling = Some(text.to_owned());
                }
                !is_known
            });
        }
    }

    /// The twins of each act, sorted by subject and kind.
    pub(super) fn into_twins(self) -> Vec<Vec<v1::Twin>> {
        let mut unknown: Vec<Candidate> = self.candidates.into_values().flatten().collect();
        unknown.sort_by_key(|candidate| (candidate.subject, candidate.kind));
        let mut twins = vec![Vec::new(); self.acts];
        for candidate in &unknown {
            twins[candidate.act]
                .extend(candidate.other_spelling.as_deref().map(|other| candidate.describe(other)));
        }
        twins
    }
}

/// Whether a text is long, has no blank character, and has a long word with a digit, as a UUID or a ULID has.
pub(super) fn is_generated_id(text: &str) -> bool {
    const BYTES_MIN: usize = 20;
    const WORD_BYTES_MIN: usize = 12;
    let mut words = text.split(|character: char| !character.is_ascii_alphanumeric());
    text.len() >= BYTES_MIN
        && text.bytes().all(|byte| byte.is_ascii_graphic())
        && words.any(|word| word.len() >= WORD_BYTES_MIN && word.bytes().any(|byte| byte.is_ascii_digit()))
}

/// The bit of the last character, if it is visible ASCII. [`fold`] keeps such a character at the end, so most names of
/// a table need not be folded and hashed.
fn find_ending(name: &str) -> Option<u128> {
    let last = name.as_bytes().last()?;
    last.is_ascii_graphic().then(|| 1 << last.to_ascii_lowercase())
}

/// White space, or one of Unicode's default ignorable code points.
fn is_blank(character: char) -> bool {
    character.is_whitespace()
        || matches!(
            character,
            '\u{ad}'
                | '\u{34f}'
                | '\u{61c}'
                | '\u{115f}'..='\u{1160}'
                | '\u{17b4}'..='\u{17b5}'
                | '\u{180b}'..='\u{180f}'
                | '\u{200b}'..='\u{200f}'
                | '\u{202a}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}'
                | '\u{3164}'
                | '\u{fe00}'..='\u{fe0f}'
                | '\u{feff}'
                | '\u{ffa0}'
                | '\u{e0000}'..='\u{e0fff}'
        )
}

/// What twins have in common: the name in lower case, with composed letters and without blank characters.
pub(in crate::api) fn fold(name: &str) -> Cow<'_, str> {
    if name.bytes().all(|byte| byte.is_ascii_graphic() && !byte.is_ascii_uppercase()) {
        return Cow::Borrowed(name);
    }
    if name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Cow::Owned(name.to_ascii_lowercase());
    }
    Cow::Owned(
        name.chars().filter(|character| !is_blank(*character)).flat_map(char::to_lowercase).nfc().collect(),
    )
}

/// The name in quotes. Each blank character but the plain space appears as its number, such as `<U+200B>`.
pub(in crate::api) fn quote_visibly(name: &str) -> String {
    let mut text = String::from('"');
    for character in name.chars() {
        if character != ' ' && is_blank(character) {
            text += &format!("<U+{:04X}>", u32::from(character));
        } else {
            text.push(character);
        }
    }
    text.push('"');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user<'a>(tenant: &'a str, user: &'a str) -> Names<'a> {
        Names { tenant: Some(tenant), user: Some(user), ..Names::default() }
    }

    #[test]
    fn a_user_is_a_twin_only_if_it_is_unknown_and_its_tenant_has_another_spelling() {
        use Spelling::{AsGiven, LowerCase};
        for (spelling, name, known, is_twin) in [
            (AsGiven, "bo", vec![user("web", "Bo")], true),
            (AsGiven, "zoë m", vec![user("web", "ZOË\u{a0}M")], true),
            (AsGiven, "b\u{200b}o", vec![user("web", "bo")], true),
            (AsGiven, "bo", vec![user("web", "Bo"), user("web", "bo")], false),
            (AsGiven, "bo ", vec![user("web", "BO")], true),
            (AsGiven, "bo", vec![user("web", "bo\u{200b}")], true),
            (AsGiven, "zoe\u{308}", vec![user("web", "zoë")], true),
            (AsGiven, "bo", vec![user("lab", "Bo")], false),
            (AsGiven, "bo", vec![user("web", "bob")], false),
            (LowerCase, "bo", vec![user("web", "Bo")], false),
            (LowerCase, "b o", vec![user("web", "Bo")], true),
            (LowerCase, "zoë", vec![user("web", "zoË")], true),
        ] {
            let mut comparison = Comparison::new(&[user("web", name)], spelling);
            for row in &known {
                comparison.compare(*row, || true);
            }
            assert_eq!(comparison.into_twins()[0].len(), usize::from(is_twin), "{name:?} and {known:?}");
        }
    }

    #[test]
    fn a_long_name_with_a_year_is_no_generated_id() {
        for id in ["01MB507G97H5H3JGBQNNGTCD9V", "run-3f2b8c1e-5a77-4c1d-9e0b-6d2f41a9c7e3"] {
            assert!(is_generated_id(id), "{id}");
        }
        for name in ["Research-Department-2027", "01MB507G97H5H 3JGBQNNGTCD9V", "r1"] {
            assert!(!is_generated_id(name), "{name}");
        }
    }

    #[test]
    fn names_that_the_caller_does_not_see_change_no_answer() {
        let mut comparison = Comparison::new(&[user("web", "bo")], Spelling::AsGiven);
        comparison.compare(user("Web", "x"), || false);
        comparison.compare(user("WEB", "x"), || true);
        comparison.compare(user("web", "bo"), || false);
        let twins = comparison.into_twins().remove(0);
        assert_eq!(twins.len(), 1);
        assert!(twins[0].refusal.contains("\"WEB\""), "{twins:?}");
    }
}
