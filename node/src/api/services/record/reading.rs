//! Code that all reads of the usage record share. It restricts a read to the rows that the caller may see, runs the
//! read on a blocking thread when its turn comes, and converts its errors.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_proto::json::instant;
use holdfast_proto::usage::{Selector, is, kind_name};
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};

use super::turns::{ReadTurns, share_owner};
use crate::api::access::Permissions;
use crate::api::{Context, access, failures, fields};
use crate::limits::USAGE_GAPS_MAX;
use crate::storage::usage::UsageIndex;
use crate::usage::{Reader, RowsError};

/// The readers of the record on this node.
pub(crate) struct Readers {
    index: Arc<UsageIndex>,
    turns: ReadTurns,
}

impl Readers {
    pub(crate) fn new(index: Arc<UsageIndex>) -> Readers {
        Readers { index, turns: ReadTurns::new() }
    }
}

/// Most teams in which a member reads their own rows. A filter has no room for many more.
const TEAMS_READ_MAX: usize = 64;

/// A tenant, or one of its users.
struct TenantOrUser {
    tenant: TenantId,
    user: Option<UserId>,
}

/// Which rows a caller may read.
enum ReadableRows {
    Everything,
    /// A caller that leads no tenant reads only its own rows, in each of its teams.
    Own(TenantOrUser),
    /// A lead reads all rows of the tenants that they manage, and their own rows in the team that pays for them.
    Lead {
        tenants: BTreeSet<TenantId>,
        own: Option<TenantOrUser>,
    },
}

impl ReadableRows {
    fn from_permissions(permissions: Permissions<'_>) -> ReadableRows {
        let own = permissions
            .own_subject()
            .map(|(tenant, user)| TenantOrUser { tenant: tenant.clone(), user: user.cloned() });
        if permissions.person().is_some_and(|person| !person.leads.is_empty()) {
            return ReadableRows::Lead {
                tenants: permissions.led_tenants().into_iter().cloned().collect(),
                own,
            };
        }
        own.map_or(ReadableRows::Everything, ReadableRows::Own)
    }
}

/// Which rows a call is about, within what its caller may read.
pub(super) struct Selection {
    pub(super) from_ms: u64,
    pub(super) until_ms: u64,
    pub(super) selector: Selector,
    /// Set if the read is restricted to tenants. The read counts against this tenant's share of the node's capacity.
    pub(super) tenant: Option<TenantId>,
}

impl Selection {
    pub(super) fn new(cx: &Context, wire: Option<&v1::UsageSelection>) -> Result<Selection, Failure> {
        let v1::UsageSelection { from_ms, until_ms, mut filters, as_tenant, as_user } =
            wire.cloned().unwrap_or_default();
        if until_ms != 0 && until_ms <= from_ms {
            return Err(FieldError::new("until_ms", "must be later than from_ms").into());
        }
        let spelling = cx.access.spelling;
        // Rows from before `access.lower_case_users` was set keep their capital letters. So the filter gets both
        // spellings of a name.
        for filter in filters.iter_mut().filter(|filter| filter.column == "user") {
            let changed = filter.values.iter().filter(|name| spelling.changes(name));
            let spelled: Vec<String> = changed.filter_map(|name| spelling.text(Some(name.clone()))).collect();
            filter.values.extend(spelled);
        }
        filters.iter_mut().for_each(|filter| cx.direct_filter_to_child(filter));
        let user: Option<UserId> = fields::parse_optional_name("as_user", spelling.text(as_user).as_deref())?;
        let requested_subject =
            match fields::parse_optional_name::<TenantId>("as_tenant", as_tenant.as_deref())? {
                None if user.is_some() => return Err(FieldError::new("as_user", "needs as_tenant").into()),
                tenant => tenant.map(|tenant| TenantOrUser { tenant, user }),
            };
        let readable = cx.read_with_permissions(|permissions, _| {
            if let Some(TenantOrUser { tenant, user }) = &requested_subject
                && permissions.person().is_some()
            {
                permissions.check_subject(tenant, user.as_ref())?;
            }
            Ok::<_, Failure>(ReadableRows::from_permissions(permissions))
        })?;
        let tenant =
            access::tenant().or_else(|| requested_subject.as_ref().map(|subject| subject.tenant.clone()));
        if tenant.is_some() {
            // Tenants get no rows of events, because events also show what operators do.
            let test = v1::usage_filter::Test::IsNot.into();
            filters.push(v1::UsageFilter { test, ..is("kind", [kind_name(v1::UsageKind::Event)]) });
        }
        let teams = cx.read_with_permissions(|permissions, _| {
            permissions.person().map(|person| person.teams.clone()).filter(|teams| teams.len() > 1)
        });
        if let ReadableRows::Own(TenantOrUser { tenant, user }) = &readable {
            let teams = teams.unwrap_or_else(|| vec![tenant.clone()]);
            filters.push(is("tenant", teams.iter().take(TEAMS_READ_MAX).map(TenantId::as_str)));
            filters.extend(user.as_ref().map(|user| is("user", [user.as_str()])));
        }
        if let Some(TenantOrUser { tenant, user }) = &requested_subject {
            filters.push(is("tenant", [tenant.as_str()]));
            filters.extend(user.as_ref().map(|user| is("user", [user.as_str()])));
        }
        filters.extend(access::caller().and_then(|caller| caller.make_child_filter()));
        let mut selector = Selector::new(&filters)?;
        if let ReadableRows::Lead { tenants, own } = readable {
            selector = selector.within(tenants, own.and_then(|own| Some((own.tenant, own.user?))));
        }
        Ok(Selection { from_ms, until_ms, selector, tenant })
    }
}

impl From<RowsError> for Failure {
    fn from(error: RowsError) -> Failure {
        let failure = |reason| Failure::new(reason, error.to_string());
        match &error {
            RowsError::Gone(first_kept) => {
                failure(ErrorReason::EventsGone).with_metadata("first_kept", first_kept)
            }
            RowsError::Lacks(numbers) => failure(ErrorReason::Unsupported)
                .with_metadata("lacks_from", numbers.start)
                .with_metadata("lacks_until", numbers.end - 1),
            RowsError::Io(_) | RowsError::Row(_) => failure(ErrorReason::Unsupported),
        }
    }
}

/// Why a read of the record has failed.
pub(super) enum ReadFailure {
    /// The rows cannot be read. [`Context::read_record`] adds their times for the caller.
    Rows(RowsError),
    Other(Failure),
}

impl From<RowsError> for ReadFailure {
    fn from(error: RowsError) -> ReadFailure {
        ReadFailure::Rows(error)
    }
}

impl From<Failure> for ReadFailure {
    fn from(failure: Failure) -> ReadFailure {
        ReadFailure::Other(failure)
    }
}

impl From<FieldError> for ReadFailure {
    fn from(error: FieldError) -> ReadFailure {
        ReadFailure::Other(error.into())
    }
}

impl ReadFailure {
    /// The failure that the caller gets.
    fn explain(self, reader: &mut Reader<'_>, now_ms: u64) -> Failure {
        match self {
            ReadFailure::Rows(error @ RowsError::Gone(_)) => {
                add_cause_of_removal(error.into(), reader, now_ms)
            }
            ReadFailure::Rows(RowsError::Lacks(gap)) => {
                let first_missing = gap.start;
                add_times_of_gap(RowsError::Lacks(gap).into(), first_missing, reader, now_ms)
            }
            ReadFailure::Rows(error) => error.into(),
            ReadFailure::Other(failure) => failure,
        }
    }
}

/// Adds why rows were removed, if that can be found out.
fn add_cause_of_removal(mut failure: Failure, reader: &mut Reader<'_>, now_ms: u64) -> Failure {
    let Ok(coverage) = reader.coverage(0, 0, now_ms) else { return failure };
    let Some(warning) = coverage.warning() else { return failure };
    failure.message += &format!(": {warning}");
    if reader.has_day_sums() {
        failure.message += ". Daily sums remain: a report can use them for whole days in UTC, by tenant, user, key and model";
    }
    failure.with_metadata("first_at_ms", coverage.from_ms - 1).with_metadata("cause", coverage.cause)
}

/// Adds the times between which rows are missing, if they can be found out.
fn add_times_of_gap(
    mut failure: Failure,
    first_missing: u64,
    reader: &mut Reader<'_>,
    now_ms: u64,
) -> Failure {
    let from_ms = reader.row(first_missing - 1).map_or(0, |row| row.at_ms);
    let Ok(next_row) = reader.first_from(first_missing) else { return failure };
    let until_ms = next_row.map_or(now_ms, |row| row.at_ms + 1);
    let from = if from_ms == 0 { "the record's beginning".to_owned() } else { instant(from_ms) };
    failure.message += &format!(". The gap lies between {from} and {}", instant(until_ms));
    failure.with_metadata("gap_from_ms", from_ms).with_metadata("gap_until_ms", until_ms)
}

impl Context {
    /// Runs `read` on a thread that may block, when its turn comes. The read counts against the share of `tenant`.
    pub(super) async fn read_record<T: Send + 'static>(
        self: &Arc<Self>,
        tenant: Option<&TenantId>,
        read: impl FnOnce(&Context, &mut Reader<'_>) -> Result<T, ReadFailure> + Send + 'static,
    ) -> Result<T, Failure> {
        let _permit = self.shares.usage_reads.take(Some(&share_owner(tenant)), 1)?;
        let turn = self.readers.turns.take(tenant).await;
        let cx = Arc::clone(self);
        let read = move || {
            let _turn = turn;
            let mut reader = Reader::new(cx.node.record(), Some(&cx.readers.index));
            reader.accepted = cx.accepted_gaps().0;
            read(&cx, &mut reader).map_err(|failure| failure.explain(&mut reader, cx.now_ms()))
        };
        tokio::task::spawn_blocking(read).await.map_err(|error| failures::node_failed(error.to_string()))?
    }

    /// The id that new rows get.
    pub(super) fn record_id(&self) -> u64 {
        self.replica().read(|book| self.node.record().id_for(book))
    }

    pub(super) fn record_status(&self, reader: &mut Reader<'_>) -> Result<v1::RecordStatus, ReadFailure> {
        let first_at_ms = reader.first_from(0)?.map_or(0, |row| row.at_ms);
        let record = self.node.record();
        let missing = record.missing(reader.kept.clone()).into_iter().take(USAGE_GAPS_MAX);
        Ok(v1::RecordStatus {
            node_id: self.node_id,
            record: self.record_id(),
            first_kept: reader.kept.start,
            last: reader.kept.end - 1,
            missing: missing
                .map(|numbers| v1::RowRange { first: numbers.start, last: numbers.end - 1 })
                .collect(),
            bytes: record.bytes(),
            first_at_ms,
            now_ms: self.now_ms(),
        })
    }
}
