//! Changes of a plan that have no effect, because a command has set something else.

use holdfast_proto::convert::labels::subject_flags;
use holdfast_proto::v1;
use serde_json::{Value, json};

use super::Money;
use super::subject::{override_document, override_in, override_text, subject_document, whose_text};
use super::words::{argument, name};
use crate::output::grouped;

/// Adds `hidden` and `hidden_more` to a result, if anything is hidden.
pub fn put_hidden(result: &mut Value, diff: &v1::DiffPlansResponse) {
    let amounts = diff.hidden_amounts.iter().map(|hidden| {
        let mut object = subject_document(&hidden.subject.clone().unwrap_or_default());
        object.insert("by".into(), if hidden.by_record { "record" } else { "amount" }.into());
        for (key, amount) in
            [("before", &hidden.before), ("after", &hidden.after), ("in_force", &hidden.in_force)]
        {
            object.insert(key.into(), amount.as_ref().map(override_in).map(override_document).into());
        }
        object.insert("remove".into(), removal_of_amount(hidden).into());
        Value::from(object)
    });
    let labels = diff.hidden_labels.iter().map(|hidden| {
        let v1::HiddenLabel { tenant, label, after, in_force } = hidden;
        let remove = removal_of_label(hidden);
        json!({"by": "label", "tenant": tenant, "label": label, "after": after, "in_force": in_force, "remove": remove})
    });
    let all: Vec<Value> = amounts.chain(labels).collect();
    if !all.is_empty() {
        result["hidden"] = all.into();
        result["hidden_more"] = diff.hidden_more.into();
    }
}

/// Two lines for each hidden change: what stays, and the command that lets the plan count. `money` is that of the new plan.
pub fn hidden_changes_text(diff: &v1::DiffPlansResponse, money: &Money) -> String {
    let mut text = String::new();
    for hidden in &diff.hidden_amounts {
        let subject = hidden.subject.clone().unwrap_or_default();
        let [after, in_force] = [&hidden.after, &hidden.in_force]
            .map(|amount| {
                amount.iter().map(|amount| override_text(&subject.limit, override_in(amount), money))
            })
            .map(String::from_iter);
        let (why, what) = match hidden.by_record {
            true => ("`tenant set` has replaced the tenant's record", "the whole record"),
            false => ("a command has set this amount", "it"),
        };
        text += &format!(
            "! {} for {} stays {in_force}, and does not become {after}: {why}\n  to remove {what}: {}\n",
            subject.limit,
            whose_text(&subject),
            removal_of_amount(hidden)
        );
    }
    for hidden in &diff.hidden_labels {
        let planned = hidden
            .after
            .as_deref()
            .map_or("is not removed".to_owned(), |after| format!("does not become {}", name(after)));
        text += &format!(
            "! the label {} of {} stays {}, and {planned}: a command has set this label\n  to remove it: {}\n",
            hidden.label,
            name(&hidden.tenant),
            name(&hidden.in_force),
            removal_of_label(hidden)
        );
    }
    if diff.hidden_more > 0 {
        text +=
            &format!("! and {} more; `holdfast limit list` shows all amounts\n", grouped(diff.hidden_more));
    }
    text
}

fn removal_of_amount(hidden: &v1::HiddenAmount) -> String {
    let subject = hidden.subject.clone().unwrap_or_default();
    match hidden.by_record {
        true => tenant_command("set", subject.tenant(), "--remove"),
        false => format!("holdfast limit unset {}{}", subject.limit, subject_flags(&subject)),
    }
}

fn removal_of_label(hidden: &v1::HiddenLabel) -> String {
    tenant_command("label", &hidden.tenant, &format!("--unset {}", hidden.label))
}

/// A command on a tenant that is safe to paste, also if the name begins like a flag.
pub fn tenant_command(command: &str, tenant: &str, flags: &str) -> String {
    match tenant.starts_with('-') {
        true => format!("holdfast tenant {command} {flags} -- {}", argument(tenant)),
        false => format!("holdfast tenant {command} {} {flags}", argument(tenant)).trim_end().to_owned(),
    }
}
