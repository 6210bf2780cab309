//! The granted amounts are the requested ones. Only a unit with a minimum may get less, down to the minimum, and the receipt must
//! have both amounts. Uses only the clients' answers.

use super::{Finding, Findings};
use crate::history::{Call, Operation};

/// Compares each admission with its request.
pub fn check(operations: &[Operation]) -> Vec<Finding> {
    let mut findings = Findings::new("granted");
    for operation in operations {
        if let Some(problem) = problem_of(operation) {
            findings.violation(format!("{}: {problem}", operation.describe()));
        }
    }
    findings.finish()
}

fn problem_of(operation: &Operation) -> Option<String> {
    let (Call::Reserve { amounts, minimum, .. }, Some(receipt)) = (&operation.call, operation.receipt())
    else {
        return None;
    };
    amounts.iter().find_map(|(unit, requested)| {
        let granted = receipt.reserved.get(unit).copied().unwrap_or(0);
        let requested_in_receipt = receipt.extras.asked.get(unit);
        let fits = if granted == *requested {requested_in_receipt.is_none()} else {
                granted < *requested
                    && minimum.get(unit).is_some_and(|least| granted >= *least)
                    && requested_in_receipt == Some(requested)
};
        let least = minimum.get(unit);
        (!fits).then(|| {
            format!(
                "granted {granted} {unit} of {requested} with a minimum of {least:?}; the receipt has {requested_in_receipt:?}"
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    fn granted(tokens: u64, least: Option<u64>, told: bool) -> Operation {
        let mut operation = fixture::reserve(1, 0, 10, 7);
        let receipt = fixture::receipt_mut(&mut operation);
        receipt.reserved.insert("tokens".into(), tokens);
        if told {
            receipt.extras.asked.insert("tokens".into(), fixture::TOKENS);
        }
        if let (Call::Reserve { minimum, .. }, Some(least)) = (&mut operation.call, least) {
            minimum.insert("tokens".into(), least);
        }
        operation
    }

    #[test]
    fn all_of_it_or_less_within_the_minimum_passes() {
        let requested = fixture::TOKENS;
        assert_eq!(check(&[granted(requested, None, false), granted(requested - 1, Some(5), true)]), vec![]);
    }

    #[test]
    fn too_little_too_much_and_less_that_is_not_told_are_found() {
        let requested = fixture::TOKENS;
        for wrong in [
            granted(requested - 1, None, true),
            granted(4, Some(5), true),
            granted(requested + 1, Some(5), true),
            granted(requested - 1, Some(5), false),
            granted(requested, Some(5), true),
        ] {
            assert_eq!(check(&[wrong]).len(), 1);
        }
    }
}
