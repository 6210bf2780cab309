//! Checks that nothing is lost or created when one account of a limit succeeds another: what an account carried forward
//! must equal what later accounts of its lineage received. This is rule C9 in `ledger/INVARIANTS.md`.

use crate::exact::{Exact, ExactSum};
use crate::query::{ViolatedRule, Violation};
use crate::record::{Account, Lineage};

/// Returns the violations of C9. `accounts`: those of the lineage that are still stored, by number, the current one
/// last.
pub(crate) fn check_carried(row: &Lineage, accounts: &[&Account]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut add_violation = |account: &Account, detail: String| {
        let location = format!("{} account {}", row.key, account.number);
        violations.push(Violation { rule: ViolatedRule::C9, place: location, detail });
    };
    check_openings(accounts, &mut add_violation);
    check_closed_accounts(row, accounts, &mut add_violation);
    check_epoch_sums(row, accounts, &mut add_violation);
    violations
}

/// Each account must open with what its predecessor carried forward.
fn check_openings(accounts: &[&Account], add_violation: &mut impl FnMut(&Account, String)) {
    for pair in accounts.windows(2).filter(|pair| pair[0].number.plus(1) == pair[1].number) {
        let predecessor = pair[0];
        let successor = pair[1];
        // Within an epoch, `carried_forward` also counts what moved in later.
        let same_epoch = predecessor.epoch_start_ms == successor.epoch_start_ms;
        let carried = predecessor.columns.carried_forward;
        let opening = successor.columns.opening;
        if opening > carried || (opening < carried && !same_epoch) {
            add_violation(
                successor,
                format!("it opened with {opening}, but its predecessor carried {carried} forward"),
            );
        }
    }
}

/// A closed account must have nothing available.
fn check_closed_accounts(
    row: &Lineage,
    accounts: &[&Account],
    add_violation: &mut impl FnMut(&Account, String),
) {
    let is_closed = |account: &Account| account.number != row.current.number;
    for account in accounts.iter().filter(|account| is_closed(account) && account.columns.available > 0) {
        add_violation(account, format!("it is closed and has {} available", account.columns.available));
    }
}

/// What the accounts of the running epoch carried forward must equal what they received. Skipped if one of them is archived.
fn check_epoch_sums(row: &Lineage, accounts: &[&Account], add_violation: &mut impl FnMut(&Account, String)) {
    let epoch_accounts: Vec<&Account> =
        accounts.iter().copied().filter(|account| row.is_in_running_epoch(account.number)).collect();
    let has_whole_epoch =
        epoch_accounts.len() as u64 == u64::from(row.current.number.minus(row.epoch_first)) + 1;
    if has_whole_epoch && !epoch_accounts.is_empty() {
        let forward: u128 = epoch_accounts.iter().map(|account| account.columns.carried_forward).exact_sum();
        let opened: u128 = epoch_accounts[1..].iter().map(|account| account.columns.opening).exact_sum();
        let moved: u128 = epoch_accounts.iter().map(|account| account.columns.moved_in).exact_sum();
        if forward != opened.plus(moved) {
            let detail = format!(
                "{forward} were carried forward in its epoch, {opened} opened accounts and {moved} moved in"
            );
            add_violation(&row.current, detail);
        }
    }
}
