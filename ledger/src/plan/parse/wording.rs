//! Reads the keys `unit_name` and `refusal_advice`, and the names of units.

use super::reader::{Fields, PlanNode, Problems, shorten};
use crate::limits::{REFUSAL_ADVICE_BYTES_MAX, UNIT_NAME_BYTES_MAX};
use crate::plan::Wording;
use crate::rules::WORDING;
use crate::unit::Unit;

pub(super) fn read_wording(fields: &Fields<'_>, problems: &mut Problems) -> Wording {
    let name = fields.get_since(problems, "unit_name", WORDING);
    let advice = fields.get_since(problems, "refusal_advice", WORDING);
    Wording {
        unit_name: name.and_then(|node| read_unit_name(node, problems)),
        refusal_advice: advice.and_then(|node| read_advice(node, problems)),
    }
}

/// Also returns an invalid name, so that it is not reported again for each limit.
fn read_unit_name(node: &PlanNode<'_>, problems: &mut Problems) -> Option<String> {
    let (text, _) = node.scalar(problems, "a name such as credits")?;
    if text.parse::<Unit>().is_ok() {
        node.complain(
            problems,
            format!("is {text}, which is a unit already; choose another name, or remove this key"),
        );
        return None;
    }
    if !Wording::is_unit_name(text) {
        let rule = format!(
            "use at most {UNIT_NAME_BYTES_MAX} of a-z, 0-9 and -, with a letter first, as in gpu-seconds"
        );
        node.complain(problems, format!("is {:?}; {rule}", shorten(text)));
    }
    (text.len() <= UNIT_NAME_BYTES_MAX).then(|| text.to_owned())
}

fn read_advice(node: &PlanNode<'_>, problems: &mut Problems) -> Option<String> {
    let (text, _) = node.scalar(problems, "a text such as \"upgrade at https://example.com/prices\"")?;
    let advice = Vec::from_iter(text.split_ascii_whitespace()).join(" ");
    if advice.is_empty() || advice.len() > REFUSAL_ADVICE_BYTES_MAX || advice.contains(char::is_control) {
        node.complain(
            problems,
            format!("must have 1 to {REFUSAL_ADVICE_BYTES_MAX} bytes, and no control characters"),
        );
    }
    Some(advice)
}

/// Reads the unit of a limit.
pub(super) fn read_unit(node: &PlanNode<'_>, problems: &mut Problems) -> Option<Unit> {
    let wanted = format!("one of {}", list_unit_names(problems).join(", "));
    let (text, _) = node.scalar(problems, &wanted)?;
    let unit = problems.wording.find_unit(text);
    if unit.is_none() {
        let mut hint = problems.hint(text, list_unit_names(problems));
        if hint.is_empty() && problems.wording.unit_name.is_none() && Wording::is_unit_name(text) {
            hint = format!("; for a unit of your own, add `unit_name: {text}` at the top of the plan");
        }
        node.complain(problems, format!("must be {wanted}, is {:?}{hint}", shorten(text)));
    }
    unit
}

pub(super) fn list_unit_names(problems: &Problems) -> [&str; Unit::ALL.len()] {
    Unit::ALL.map(|unit| problems.wording.name_unit(unit))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::plan::Plan;

    fn parse(head: &str, unit: &str) -> Result<Plan, String> {
        Plan::parse(&format!(
            "schema: admissionBudget.v1\nroutes: [{{ name: http, reservation_max: {{ {unit}: 5 }} }}]\n\
             limits: {{ month: {{ scope: tenant, unit: {unit}, bucket: {{ amount: 9 }} }} }}\n{head}\n"
        ))
        .map_err(|errors| errors.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn the_name_of_the_unit_means_tokens_and_is_a_change_of_the_plan() {
        let usual = parse("", "tokens").unwrap();
        for unit in ["gpu-seconds", "tokens"] {
            let named = parse("unit_name: gpu-seconds\nrefusal_advice: |\n  buy\n  more", unit).unwrap();
            assert_eq!((&named.routes, &named.limits), (&usual.routes, &usual.limits));
            assert_eq!(named.needs.0.as_ref().unwrap().rules_version, 15);
            let changes = Vec::from_iter(usual.diff(&named).into_iter().map(|change| change.after.unwrap()));
            assert_eq!(changes, ["buy more", "gpu-seconds"]);
        }
    }

    #[test]
    fn wrong_words_get_advice() {
        for (head, unit, advice) in [
            ("", "credits", "add `unit_name: credits`"),
            ("unit_name: credits", "credit", "did you mean"),
            ("unit_name: GPU seconds", "tokens", "as in gpu-seconds"),
            ("unit_name: slots", "tokens", "a unit already"),
            ("refusal_advice: \"a\\eb\"", "tokens", "control characters"),
        ] {
            let problems = parse(head, unit).err().unwrap();
            assert!(problems.contains(advice), "{problems}");
        }
    }

    #[test]
    fn only_the_unit_is_renamed_in_a_text() {
        let named = parse("unit_name: credits", "credits").unwrap();
        assert_eq!(
            named.wording.rename_in("5 tokens, of tokens in tokens-month, by kim: 7 tokens"),
            "5 credits, of tokens in tokens-month, by kim: 7 tokens"
        );
    }
}
