//! Exports the usage record into a PostgreSQL table.
//!
//! A second table stores the cursor up to which rows are exported. One transaction inserts a batch of rows and advances
//! the cursor, but only if the cursor still has the expected value. If another export has moved it, or if the outcome
//! of a commit is unknown, this export reads the cursor again. So each row arrives exactly once, even after a crash.
//!
//! Named prepared statements are not used, since a connection pooler shares connections between programs. That rules
//! out the driver's COPY.

mod address;
mod table;
mod tls;

use std::io;
use std::time::Duration;

use holdfast_client::usage::{COLUMNS, Column};
use holdfast_client::{Client, ErrorReason, v1};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client as Database, Error, IsolationLevel, Transaction};

pub use address::Address;
pub use table::Table;

use super::{Cursor, ExportProgress, Pages};
use crate::failure::{Failure, Kind, Outcome};
use crate::show::{format_duration, instant, one_line};
use crate::task::task;

/// The longest wait for a connection, unless the URL has `connect_timeout`.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// The longest transaction. After it, the database counts as gone.
const TRANSACTION_MAX: Duration = Duration::from_mins(1);
/// The first pause before a retry. Each further pause is twice as long, up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);

/// Takes a lock, so that two exports do not both create a missing table or view.
const LOCK_SCHEMA_SQL: &str = "SELECT pg_advisory_xact_lock(hashtext('holdfast usage export'))";

/// An export into one table.
pub struct Export<'a> {
    /// The cluster.
    pub client: &'a Client,
    /// Selects the rows to export. The stored cursor says where to begin.
    pub request: v1::ListUsageRequest,
    /// The database.
    pub address: &'a Address,
    /// The table.
    pub table: &'a Table,
    /// Wait for new rows, and for a database or a cluster that is unavailable.
    pub follow: bool,
}

/// Why an attempt has ended.
enum AttemptError {
    /// Another attempt may succeed.
    Transient(Failure),
    /// Somebody must change something first.
    Permanent(Failure),
}

impl Export<'_> {
    /// Exports until the last row is in the table. With `follow`, it ends only at a permanent error.
    pub async fn run(mut self, exported: &mut ExportProgress, as_json: bool) -> Outcome {
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            let before = exported.cursor;
            match self.attempt(exported, as_json).await {
                Ok(()) => return Ok(()),
                Err(AttemptError::Transient(failure)) if self.follow => {
                    pause = if exported.cursor == before { pause } else { RETRY_PAUSE_MIN };
                    let advice =
                        format!("The export tries again in {}.", format_duration(pause.as_millis() as u64));
                    exported.bar.suspend(|| failure.advise(advice).write(as_json));
                    tokio::time::sleep(pause).await;
                    pause = RETRY_PAUSE_MAX.min(2 * pause);
                }
                Err(AttemptError::Transient(failure) | AttemptError::Permanent(failure)) => {
                    return Err(failure);
                }
            }
        }
    }

    /// Exports over one connection.
    async fn attempt(&mut self, exported: &mut ExportProgress, as_json: bool) -> Result<(), AttemptError> {
        let mut database = self.connect().await?;
        let mut has_warned = false;
        let bar = exported.bar.clone();
        let warn = |warning: String| {
            bar.suspend(|| {
                if as_json {
                    eprintln!("{}", serde_json::json!({"warnings": [{"problem": warning}]}))
                } else {
                    eprintln!("warning: {warning}")
                }
            });
        };
        'read_cursor: loop {
            let mut cursor = self.prepare(&mut database).await?;
            let (columns, warning) =
                self.call_with_timeout(TRANSACTION_MAX, self.upgrade_schema(&mut database)).await?;
            if let Some(warning) = warning
                && !has_warned
            {
                has_warned = true;
                warn(warning);
            }
            let request =
                v1::ListUsageRequest { after: cursor.map(|cursor| cursor.0), ..self.request.clone() };
            let end = request.until_number;
            if end != 0 && request.after.is_some_and(|after| after.number >= end) {
                return Ok(());
            }
            let mut pages = Pages::read(self.client, request, self.follow);
            loop {
                let batch =
                    pages.next_batch().await.map_err(|failure| self.classify_cluster_failure(failure))?;
                let Some(last) = batch.last() else { return Ok(()) };
                if !self.follow && self.request.until_number == 0 {
                    // Fix the last row now, so that it stays the same if another export forces a restart.
                    self.request.until_number = last.last;
                }
                let next = last.next.map(Cursor).or(cursor);
                let added = if next == cursor {
                    Some(0)
                } else {
                    let adding = self.insert_rows(&mut database, &columns, cursor, next, &batch);
                    self.call_with_timeout(TRANSACTION_MAX, adding).await?
                };
                let Some(added) = added else { continue 'read_cursor };
                // Without `follow`, the warning is printed at the end of the export.
                if exported.add(added, &batch)
                    && self.follow
                    && let Some(warning) = exported.warning()
                {
                    warn(warning);
                }
                cursor = next;
            }
        }
    }

    async fn connect(&self) -> Result<Database, AttemptError> {
        let Address { config, .. } = self.address;
        let tls = || self.address.handshaker().map(tls::Connector).map_err(AttemptError::Permanent);
        let fallback_tls = tls()?;
        let tls = tls()?;
        let mut config = config.clone();
        let host_timeout = config.get_connect_timeout().copied().unwrap_or(CONNECT_MAX);
        config.connect_timeout(host_timeout);
        // The driver's limit is for each host, and covers neither the handshake nor the login.
        let total_timeout = host_timeout
            .saturating_mul(config.get_hosts().len() as u32)
            .saturating_add(Duration::from_secs(1));
        let is_refused_by_hba =
            |error: &Error| error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION);
        let connecting = async {
            match config.connect(tls).await {
                // As libpq does, for a server whose pg_hba.conf has `hostnossl`.
                Err(first) if config.get_ssl_mode() == SslMode::Prefer && is_refused_by_hba(&first) => {
                    let plain = config.ssl_mode(SslMode::Disable).connect(fallback_tls).await;
                    plain.map_err(|second| if is_refused_by_hba(&second) { first } else { second })
                }
                connected => connected,
            }
        };
        let (database, connection) = self.call_with_timeout(total_timeout, connecting).await?;
        // The calls on `database` report the end of the connection.
        tokio::spawn(task(async move { drop(connection.await) }));
        Ok(database)
    }

    /// Makes the tables if they are missing, and returns the cursor.
    async fn prepare(&self, database: &mut Database) -> Result<Option<Cursor>, AttemptError> {
        let refuse = |problem: String, advice: String| {
            let problem = format!("table {} at {}: {problem}", self.table, self.address);
            AttemptError::Permanent(Failure::failed(problem).advise(advice))
        };
        let encoding = self
            .call_with_timeout(TRANSACTION_MAX, database.query_typed_one("SHOW server_encoding", &[]))
            .await?;
        let encoding: String = encoding.try_get(0).unwrap_or_default();
        if !matches!(encoding.as_str(), "UTF8" | "SQL_ASCII") {
            let advice = "Use a database with the encoding UTF8.".to_owned();
            return Err(refuse(format!("the encoding {encoding} cannot hold every name"), advice));
        }
        let (cursor, selection) =
            self.call_with_timeout(TRANSACTION_MAX, self.create_tables(database)).await?;
        if selection != self.describe_selection() {
            let problem = format!("it has {selection}, but this export has {}", self.describe_selection());
            return Err(refuse(problem, format!("Name another --table. {}", self.restart_advice())));
        }
        cursor
            .map(|cursor| cursor.parse())
            .transpose()
            .map_err(|problem| refuse(problem, self.restart_advice()))
    }

    /// Creates the missing tables. Returns the stored cursor, and the selection that it belongs to.
    async fn create_tables(&self, database: &mut Database) -> Result<(Option<String>, String), Error> {
        let rows = self.table.rows_table();
        let cursor = self.table.cursor_table();
        let transaction = begin_transaction(database).await?;
        transaction.batch_execute(LOCK_SCHEMA_SQL).await?;
        // `IF NOT EXISTS` needs the right to create, also if the table exists.
        let query = "SELECT to_regclass($1) IS NULL, to_regclass($2) IS NULL";
        let is_missing =
            transaction.query_typed_one(query, &[text_parameter(&rows), text_parameter(&cursor)]).await?;
        if is_missing.try_get(1)? {
            transaction.batch_execute(&self.table.create_cursor_sql()).await?;
        }
        if is_missing.try_get(0)? {
            // The cursor of a table that was dropped would skip rows.
            transaction
                .batch_execute(&format!("{}; DELETE FROM {cursor}", self.table.create_rows_sql()))
                .await?;
        }
        let upsert = format!(
            "INSERT INTO {cursor} AS kept (selection) VALUES ($1) ON CONFLICT (one) DO UPDATE \
             SET selection = CASE WHEN kept.cursor IS NULL THEN $1 ELSE kept.selection END RETURNING cursor, selection"
        );
        let cursor_row =
            transaction.query_typed_one(&upsert, &[text_parameter(&self.describe_selection())]).await?;
        transaction.commit().await?;
        Ok((cursor_row.try_get(0)?, cursor_row.try_get(1)?))
    }

    /// Adds the views, and the columns that the table lacks. Returns the columns that it has then. A role that may only insert rows
    /// goes on without them, and gets a warning.
    async fn upgrade_schema(&self, database: &mut Database) -> Result<(Vec<Column>, Option<String>), Error> {
        let transaction = begin_transaction(database).await?;
        transaction.batch_execute(LOCK_SCHEMA_SQL).await?;
        let query = "SELECT array_agg(attname::text), to_regclass($2) IS NOT NULL AND to_regclass($3) IS NOT NULL \
 FROM pg_attribute WHERE attrelid = to_regclass($1)";
        let names = [self.table.rows_table(), self.table.bill_view(), self.table.duplicates_view()];
        let schema = transaction.query_typed_one(query, &names.each_ref().map(text_parameter)).await?;
        let names: Vec<String> = schema.try_get(0)?;
        let has_views: bool = schema.try_get(1)?;
        let (present, missing): (Vec<_>, Vec<_>) =
            COLUMNS.iter().partition(|column| names.iter().any(|name| name == column.name));
        if missing.is_empty() && has_views {
            return Ok((present, None));
        }
        let statements = self.table.upgrade_sql(&missing);
        match transaction.batch_execute(&statements).await {
            Ok(()) => transaction.commit().await.map(|()| (COLUMNS.to_vec(), None)),
            Err(error) if is_transient(&error) => Err(error),
            Err(error) => {
                let table = self.table;
                let why = one_line(&describe_error(&error));
                let warning = format!(
                    "the export goes on without the newest views or columns of {table}: {why}. Let the table's owner run: {statements}"
                );
                Ok((present, Some(warning)))
            }
        }
    }

    /// Adds the rows of `pages`, which lie between the two cursors. Returns how many were new; `None` if the stored
    /// cursor is no longer `from`.
    async fn insert_rows(
        &self,
        database: &mut Database,
        columns: &[Column],
        from: Option<Cursor>,
        to: Option<Cursor>,
        pages: &[v1::UsagePage],
    ) -> Result<Option<u64>, Error> {
        let transaction = begin_transaction(database).await?;
        let [from, to] = [from, to].map(|cursor| cursor.map(|cursor| cursor.to_string()));
        let update = format!(
            "UPDATE {} SET cursor = $2, updated_at = now() WHERE cursor IS NOT DISTINCT FROM $1 AND selection = $3",
            self.table.cursor_table()
        );
        if transaction
            .execute_typed(
                &update,
                &[text_parameter(&from), text_parameter(&to), text_parameter(&self.describe_selection())],
            )
            .await?
            == 0
        {
            return Ok(None);
        }
        let rows = || pages.iter().flat_map(|page| &page.rows);
        let cells: Vec<Vec<_>> = columns
            .iter()
            .map(|column| rows().map(|row| table::format_cell(column, row)).collect())
            .collect();
        let arrays: Vec<_> =
            cells.iter().map(|cells| (cells as &(dyn ToSql + Sync), Type::TEXT_ARRAY)).collect();
        let added = transaction.execute_typed(&self.table.insert_sql(columns), &arrays).await?;
        transaction.commit().await?;
        Ok(Some(added))
    }

    /// Describes the filters and the time range. The text is stored with the cursor: a cursor has skipped the rows that
    /// its selection excludes, so it is not valid for another selection.
    fn describe_selection(&self) -> String {
        let selection = self.request.selection.clone().unwrap_or_default();
        let filter = |filter: &v1::UsageFilter| {
            let test = ["=", "!=", ">=", "<="].get(filter.test as usize).unwrap_or(&"?");
            format!("{}{test}{}", one_line(&filter.column), serde_json::json!(filter.values))
        };
        let mut parts: Vec<String> = selection.filters.iter().map(filter).collect();
        parts.sort();
        for (word, ms) in [("from", selection.from_ms), ("until", selection.until_ms)] {
            parts.extend((ms != 0).then(|| format!("{word} {}", instant(ms))));
        }
        if parts.is_empty() { "all rows".to_owned() } else { format!("the rows {}", parts.join(" ")) }
    }

    fn restart_advice(&self) -> String {
        format!(
            "After `DELETE FROM {}_cursor`, an export reads all rows again, and adds those that the table lacks.",
            self.table
        )
    }

    fn classify_cluster_failure(&self, failure: Failure) -> AttemptError {
        let advise = |failure: Failure, why: &str| {
            AttemptError::Permanent(failure.advise(format!("{why} {}", self.restart_advice())))
        };
        match (failure.kind, failure.reason) {
            // UNSUPPORTED: no member that answers has the rows now.
            (Kind::Unavailable | Kind::Unknown, _) | (Kind::Failed, Some(ErrorReason::Unsupported)) => {
                AttemptError::Transient(failure)
            }
            (_, Some(ErrorReason::EventsGone)) => {
                advise(failure, "The cluster no longer has rows that the table lacks.")
            }
            (_, Some(ErrorReason::Conflict)) => advise(
                failure,
                "The table's cursor is from another cluster, or from this one before a restore.",
            ),
            _ => AttemptError::Permanent(failure),
        }
    }

    /// Awaits database calls for at most `limit`, and classifies an error as transient or permanent.
    async fn call_with_timeout<T>(
        &self,
        limit: Duration,
        calls: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, AttemptError> {
        let (problem, is_transient) = match tokio::time::timeout(limit, calls).await {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(error)) => (describe_error(&error), is_transient(&error)),
            Err(_) => (format!("no answer in {}", format_duration(limit.as_millis() as u64)), true),
        };
        let failure = Failure::failed(format!("PostgreSQL at {}: {}", self.address, one_line(&problem)));
        Err(if is_transient {
            AttemptError::Transient(
                failure.advise(
                    "Repeat the command when the database answers: it goes on at the table's cursor.",
                ),
            )
        } else {
            AttemptError::Permanent(failure)
        })
    }
}

fn text_parameter<T: ToSql + Sync>(value: &T) -> (&(dyn ToSql + Sync), Type) {
    (value, Type::TEXT)
}

/// Begins a transaction with timeouts. If this machine fails, the database aborts it and unlocks the cursor for the
/// next export.
async fn begin_transaction(database: &mut Database) -> Result<Transaction<'_>, Error> {
    let transaction =
        database.build_transaction().isolation_level(IsolationLevel::ReadCommitted).start().await?;
    let ms = TRANSACTION_MAX.as_millis();
    let limits =
        format!("SET LOCAL statement_timeout = {ms}; SET LOCAL idle_in_transaction_session_timeout = {ms}");
    transaction.batch_execute(&limits).await?;
    Ok(transaction)
}

fn describe_error(error: &Error) -> String {
    match (error.as_db_error(), holdfast_tls::first_cause(error)) {
        (Some(refusal), _) => format!("{} (SQLSTATE {})", refusal.message(), refusal.code().code()),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

/// Whether the same call may succeed later.
fn is_transient(error: &Error) -> bool {
    // Prefixes, in this order: connection error, transaction rollback, insufficient resources, shutdown or timeout,
    // system error, read-only standby, idle transaction timeout, lock not available.
    const TRANSIENT_SQLSTATES: [&str; 8] = ["08", "40", "53", "57", "58", "25006", "25P03", "55P03"];
    if let Some(code) = error.code() {
        return TRANSIENT_SQLSTATES.iter().any(|start| code.code().starts_with(start));
    }
    let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<io::Error>());
    error.is_closed() || cause.is_some_and(|cause| cause.kind() != io::ErrorKind::InvalidData)
}
