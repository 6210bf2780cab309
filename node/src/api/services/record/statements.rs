//! Collects the statements of one subject, such as a tenant or a user. They come from the usage record on disk, and
//! from the book.

use std::sync::Arc;

use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_ledger::query::QuerySubject;
use holdfast_ledger::{EpochStatement, Labels};
use holdfast_proto::Failure;
use holdfast_proto::usage::{FieldSet, Selector, field, is, read_row, read_statement};

use crate::api::services::cursors::StatementCursor;
use crate::api::{Context, access};
use crate::limits::USAGE_STATEMENTS_MAX;
use crate::usage::{Needle, RowsError, Scan};

/// The first statements of a subject.
pub(in crate::api) struct Statements {
    pub(in crate::api) revision: u64,
    /// Nothing is missing of epochs that began at this instant or later, ms.
    pub(in crate::api) complete_from_ms: u64,
    /// Either all statements, or more than fit in a message.
    pub(in crate::api) found: Vec<EpochStatement>,
}

impl Context {
    /// The statements of the subject that `is_wanted` accepts. It gets each statement's cursor.
    pub(in crate::api) async fn statements(
        self: &Arc<Self>,
        (tenant, user, labels): (Option<TenantId>, Option<UserId>, Labels),
        is_wanted: impl Fn(StatementCursor) -> bool + Send + 'static,
    ) -> Result<Statements, Failure> {
        self.read_record(access::tenant().as_ref(), move |cx, reader| {
            let subject = QuerySubject { tenant: tenant.as_ref(), user: user.as_ref(), labels: &labels };
            let now_ms = cx.now_ms();

            // Begin a draft from the state in memory.
            let (revision, mut complete_from_ms, last_row, mut draft) = cx.replica().read(|book| {
                (
                    book.revision(),
                    book.statements_from_ms(),
                    book.last_row(),
                    book.draft_statements(subject, now_ms),
                )
            });

            // Add the statements of the usage record. In its rows, an empty name means no tenant or no user.
            let tenant = tenant.as_ref().map_or("", TenantId::as_str);
            let user = user.as_ref().map_or("", UserId::as_str);
            let filters = [is("kind", ["statement"]), is("tenant", [tenant]), is("user", ["", user])];
            let mut scan = Scan::of(1..last_row + 1, &Selector::new(&filters)?);
            scan.needles = vec![Needle::of_statements(tenant, user)];
            let fields = FieldSet::of(&[field::AT_MS, field::STATEMENT]);
            let mut add_if_wanted = |number: u64, bytes: &[u8]| {
                let row = read_row(bytes, number, false)?;
                let statement = read_statement(&row.statement.unwrap_or_default(), row.at_ms)?;
                let cursor = StatementCursor {
                    lineage: Arc::clone(&statement.lineage),
                    epoch_start_ms: statement.epoch_start_ms.unwrap_or(0),
                };
                if is_wanted(cursor) {
                    draft.add(&statement);
                    draft.truncate(USAGE_STATEMENTS_MAX);
                }
                Ok(true)
            };
            loop {
                // The scan skips rows that are removed or missing.
                scan.numbers.start = match reader.step(&mut scan, fields, &mut add_if_wanted) {
                    Ok(true) => continue,
                    Ok(false) => break,
                    Err(RowsError::Gone(first_kept)) => first_kept,
                    Err(RowsError::Lacks(missing)) => missing.end,
                    Err(error) => return Err(error.into()),
                };
                // The skipped rows may have had a statement for any period that began before the next row.
                let next_ms = reader.first_from(scan.numbers.start)?.map_or(now_ms, |row| row.at_ms);
                complete_from_ms = complete_from_ms.max(next_ms + 1);
            }

            let mut found = cx.replica().read(|book| book.finish_statements(draft));
            found.retain(|statement| is_wanted(StatementCursor::from_statement(statement)));
            Ok(Statements { revision, complete_from_ms, found })
        })
        .await
    }
}
