//! Converts the user names in commands to lower case, if `access.lower_case_users` is set.
//!
//! Data from before the setting keeps its capital letters, and is not merged. So a command that removes a freeze, an
//! amount or debt stays unchanged if the ledger has one with exactly this spelling.

use std::sync::Arc;

use holdfast_ledger::credential::Holder;
use holdfast_ledger::ids::UserId;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::{Adjustment, Book, Command};
use holdfast_proto::FieldError;
use holdfast_proto::spelling::Spelling;

use super::leads::{find_freeze_cause, find_quota};
use crate::api::Context;

impl Context {
    pub(in crate::api) fn normalize_user_names(&self, command: &mut Command) -> Result<(), FieldError> {
        let spelling = self.access.spelling;
        if spelling == Spelling::AsGiven || self.removes_what_exists(command) {
            return Ok(());
        }
        let user = match command {
            Command::Reserve(reserve) => &mut reserve.request.user,
            Command::Report(report) => &mut report.request.user,
            Command::Freeze(freeze) => &mut freeze.scope.user,
            Command::Unfreeze(unfreeze) => &mut unfreeze.scope.user,
            Command::SetAmount(set) => &mut Arc::make_mut(&mut set.subject).user,
            Command::Adjust(adjust) => &mut Arc::make_mut(&mut adjust.lineage).user,
            Command::SetCredential(set) => match &mut set.credential.holder {
                Holder::Tenant { user, .. } => user,
                _ => return Ok(()),
            },
            Command::SetKey(key) => match &mut key.set.credential.holder {
                Holder::Tenant { user, .. } => user,
                _ => return Ok(()),
            },
            Command::SetTenant(set) => {
                let Some(record) = set.record.as_mut().map(Arc::make_mut) else { return Ok(()) };
                for (user, amounts) in std::mem::take(&mut record.users) {
                    let user: UserId = spelling.user(user);
                    if record.users.insert(user.clone(), amounts).is_some() {
                        return Err(FieldError::new(
                            "record.users",
                            format!("has {user} in two spellings; keep one"),
                        ));
                    }
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        *user = spelling.optional(user.take());
        Ok(())
    }

    fn removes_what_exists(&self, command: &Command) -> bool {
        let labels = command.labels();
        let read = |exists: &dyn Fn(&Book) -> bool| self.replica().read(exists);
        match command {
            Command::Unfreeze(unfreeze) => {
                read(&|book| find_freeze_cause(book, &unfreeze.scope, labels).is_some())
            }
            Command::SetAmount(set) if set.amount.is_none() => read(&|book| {
                let mut rows =
                    book.amounts_after(None, Some((&set.subject.limit, set.subject.tenant.as_ref())));
                rows.any(|row| row.subject == set.subject && row.amount.is_some())
            }),
            Command::Adjust(adjust)
                if matches!(adjust.what, Adjustment::Correct(_) | Adjustment::SetUsed(_)) =>
            {
                let subject = LineageId::new(&adjust.lineage, labels);
                read(&|book| find_quota(book, &subject, book.clock_ms()).is_some_and(|quota| quota.debt > 0))
            }
            _ => false,
        }
    }
}
