//! Converts the output of `holdfast tenant get --json` to a tenant's record document, so that `tenant set --file`
//! accepts that output.
//!
//! The two forms differ: the printed one names its tenant and its origin, has null for no tier and for unlimited, and has the
//! amounts of a user without the key `limits`.

use holdfast_yaml::{Entry, Limits, Node, Value, read_strict};

/// Members of the printed form that are not part of the record.
const ABOUT: [&str; 10] = [
    "tenant",
    "set_by_generation",
    "set_at",
    "actor",
    "removed",
    "generation",
    "revision",
    "changed",
    "changes",
    "warnings",
];

/// The tenant that a printed record names, and the record as a document. Each key stays on its line, so that problems name the
/// lines of the file. `None`: the text does not have the printed form.
pub fn as_document(text: &str) -> Option<(String, String)> {
    let root = read_strict(text, Limits::NONE).ok()?;
    let tenant = root.entry("tenant")?.node.scalar()?.to_owned();
    let is_content = |entry: &&Entry| {
        let is_empty = matches!(entry.key.as_str(), "tier" | "labels") && is_null(&entry.node);
        !(is_empty || ABOUT.contains(&entry.key.as_str()))
    };
    let mut out = Writer { text: String::new(), line: 1 };
    out.write_map(root.entries().iter().filter(is_content), |out, entry| {
        match (entry.key.as_str(), &entry.node.value) {
            ("limits", _) => out.write_amounts(&entry.node),
            ("users", Value::Map(users)) => out.write_map(users.iter(), |out, user| {
                // The user's amounts may already be under the key `limits`. But if that key holds an amount itself, it
                // is the id of a limit.
                let amounts = match user.node.entries() {
                    [only]
                        if only.key == "limits"
                            && only.node.scalar().is_none()
                            && only.node.entry("amount").is_none() =>
                    {
                        &only.node
                    }
                    _ => &user.node,
                };
                out.text += "{\"limits\": ";
                out.write_amounts(amounts);
                out.text.push('}');
            }),
            _ => out.write_value(&entry.node),
        }
    });
    Some((tenant, out.text))
}

fn is_null(node: &Node) -> bool {
    node.unquoted() == Some("null")
}

/// Writes YAML in flow style.
struct Writer {
    text: String,
    line: usize,
}

impl Writer {
    fn write_map<'a>(
        &mut self,
        entries: impl Iterator<Item = &'a Entry>,
        mut value: impl FnMut(&mut Self, &Entry),
    ) {
        self.text.push('{');
        for (index, entry) in entries.enumerate() {
            self.text += if index > 0 { ", " } else { "" };
            self.text += &"\n ".repeat(entry.line.saturating_sub(self.line));
            self.line = self.line.max(entry.line);
            self.write_quoted(&entry.key);
            self.text += ": ";
            value(self, entry);
        }
        self.text.push('}');
    }

    fn write_amounts(&mut self, node: &Node) {
        let Value::Map(amounts) = &node.value else { return self.write_value(node) };
        self.write_map(amounts.iter(), |out, amount| match &amount.node.value {
            _ if is_null(&amount.node) => out.text += "unlimited",
            // Large numbers are printed twice, the second time as text.
            Value::Map(parts) => {
                let parts =
                    parts.iter().filter(|part| !matches!(part.key.as_str(), "amount_str" | "burst_str"));
                out.write_map(parts, |out, part| out.write_value(&part.node));
            }
            _ => out.write_value(&amount.node),
        });
    }

    fn write_value(&mut self, node: &Node) {
        let is_plain = |text: &str| {
            !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._+".contains(c))
        };
        match &node.value {
            Value::Scalar { text, is_quoted: false } if is_plain(text) => self.text += text,
            Value::Scalar { text, .. } => self.write_quoted(text),
            // A list is always an error in a record. An empty one is enough for the parser to report it.
            Value::List(_) => self.text += "[]",
            Value::Map(entries) => self.write_map(entries.iter(), |out, entry| out.write_value(&entry.node)),
        }
    }

    fn write_quoted(&mut self, text: &str) {
        self.text += &serde_json::Value::from(text).to_string();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::plan::{Override, Plan, TenantRecord};
    use holdfast_proto::v1;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::commands::limits::tenant::entry_document;

    fn plan() -> Plan {
        let plan = "schema: admissionBudget.v1\nroutes:\n  - name: chat\nlimits:\n  \
                    day: { scope: user, unit: tokens, period: { limit: 5, every: day } }\n  \
                    limits: { scope: user, unit: requests, bucket: { amount: 5 } }\ntiers: { big: {} }\n";
        Plan::parse(plan).unwrap()
    }

    #[test]
    fn every_printed_record_is_read_as_it_was() {
        let (plan, mut random) = (plan(), rand::rngs::StdRng::seed_from_u64(243));
        for _ in 0..500 {
            let mut overrides = || {
                let mut amounts = Vec::new();
                for limit in ["day", "limits"] {
                    let is_bucket = limit == "limits";
                    let amount = 1
                        + (random.random::<u64>() >> random.random_range(if is_bucket { 40 } else { 2 }..64));
                    match random.random_range(0..4) {
                        0 => {}
                        1 => amounts.push((limit, Override::Unlimited)),
                        2 if is_bucket => {
                            amounts.push((limit, Override::Amount { amount, burst: Some(amount + 1) }))
                        }
                        _ => amounts.push((limit, Override::Amount { amount, burst: None })),
                    }
                }
                amounts.into_iter().map(|(limit, amount)| (limit.parse().unwrap(), amount)).collect()
            };
            let users =
                ["null", "Zoë \"M\", jr: #1", "limits"].map(|user| (user.parse().unwrap(), overrides()));
            let mut record =
                TenantRecord { tier: None, overrides: overrides(), users: users.into(), anchor: None };
            record.tier = random.random_bool(0.5).then(|| "big".parse().unwrap());
            let entry = v1::TenantEntry { tenant: "a b".into(), record: Some((&record).into()) };
            let printed = serde_json::Value::from(entry_document(&entry, &[]));
            for text in [format!("{printed}"), format!("{printed:#}")] {
                let (tenant, document) = as_document(&text).unwrap();
                assert_eq!(
                    (tenant.as_str(), TenantRecord::parse(&document, &plan)),
                    ("a b", Ok(record.clone())),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn problems_name_the_lines_of_the_file() {
        let text = "{\n \"tenant\": \"a\",\n \"tier\": null,\n \"users\": {\n  \"ada\": {\n   \"dya\": 5\n  }\n },\n \"limts\": {}\n}";
        let problems = TenantRecord::parse(&as_document(text).unwrap().1, &plan()).unwrap_err();
        assert_eq!(problems.iter().map(|problem| problem.line).collect::<Vec<_>>(), [6, 9], "{problems:?}");
        assert_eq!(as_document("tier: big\n"), None);
    }
}
