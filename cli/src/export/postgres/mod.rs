//! The export into PostgreSQL.
//!
//! Each transaction moves the cursor from where this export has last seen it, and adds the rows in between. If another export has
//! moved it meanwhile, or if a commit has no answer, this one reads the cursor again. So each row arrives once, whatever is killed.
//!
//! No statement has a name, since a pooler shares its connections between programs. That excludes the driver's COPY.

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

use super::{Cursor, Exported, Pages};
use crate::failure::{Failure, Kind, Outcome};
use crate::show::{hours_minutes, instant, one_line};
use crate::task::task;

/// The longest wait for a connection, unless the URL has `connect_timeout`.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// The longest transaction. After it, the database counts as gone.
const TRANSACTION_MAX: Duration = Duration::from_secs(60);
/// The pauses before another attempt: each is twice the one before, from the first up to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(8));

/// Two exports that both find no table or no view would both make it.
const ONE_AT_A_TIME: &str = "SELECT pg_advisory_xact_lock(hashtext('holdfast usage export'))";

/// An export into one table.
pub struct Export<'a> {
    /// The cluster.
    pub client: &'a Client,
    /// The rows. The table's cursor says where they begin.
    pub request: v1::ListUsageRequest,
    /// The database.
    pub address: &'a Address,
    /// The table.
    pub table: &'a Table,
    /// Wait for new rows, and for a database or a cluster that is away.
    pub follow: bool,
}

/// Why an attempt has ended.
enum Fault {
    /// Another attempt may succeed.
    Passing(Failure),
    /// Somebody must change something first.
    Lasting(Failure),
}

impl Export<'_> {
    /// Exports until the last row is in the table. With `follow`, it ends only at a fault that does not pass.
    pub async fn run(mut self, exported: &mut Exported, as_json: bool) -> Outcome {
        let mut pause = PAUSES.0;
        loop {
            let before = exported.cursor;
            match self.attempt(exported, as_json).await {
                Ok(()) => return Ok(()),
                Err(Fault::Passing(failure)) if self.follow => {
                    pause = if exported.cursor == before { pause } else { PAUSES.0 };
                    let advice =
                        format!("The export tries again in {}.", hours_minutes(pause.as_millis() as u64));
                    exported.bar.suspend(|| failure.advise(advice).write(as_json));
                    tokio::time::sleep(pause).await;
                    pause = PAUSES.1.min(2 * pause);
                }
                Err(Fault::Passing(failure) | Fault::Lasting(failure)) => return Err(failure),
            }
        }
    }

    /// Exports over one connection.
    async fn attempt(&mut self, exported: &mut Exported, as_json: bool) -> Result<(), Fault> {
        let mut database = self.connect().await?;
        let (mut has_warned, bar) = (false, exported.bar.clone());
        let warn = |warning: String| {
            bar.suspend(|| match as_json {
                true => eprintln!("{}", serde_json::json!({"warnings": [{"problem": warning}]})),
                false => eprintln!("warning: {warning}"),
            });
        };
        'seek: loop {
            let mut cursor = self.prepare(&mut database).await?;
            let (columns, warning) = self.within(TRANSACTION_MAX, self.complete(&mut database)).await?;
            if let Some(warning) = warning.filter(|_| !std::mem::replace(&mut has_warned, true)) {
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
                let batch = pages.ready().await.map_err(|failure| self.of_cluster(failure))?;
                let Some(last) = batch.last() else { return Ok(()) };
                if !self.follow && self.request.until_number == 0 {
                    // The end stays, however often another export makes this one begin again.
                    self.request.until_number = last.last;
                }
                let next = last.next.map(Cursor).or(cursor);
                let added = match next == cursor {
                    true => Some(0),
                    false => {
                        let adding = self.add(&mut database, &columns, cursor, next, &batch);
                        self.within(TRANSACTION_MAX, adding).await?
                    }
                };
                let Some(added) = added else { continue 'seek };
                // Other exports warn when they end.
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

    async fn connect(&self) -> Result<Database, Fault> {
        let Address { config, .. } = self.address;
        let tls = || self.address.handshaker().map(tls::Tls).map_err(Fault::Lasting);
        let (tls, unused) = (tls()?, tls()?);
        let mut config = config.clone();
        let each = config.get_connect_timeout().copied().unwrap_or(CONNECT_MAX);
        config.connect_timeout(each);
        // The driver's limit is for each host, and covers neither the handshake nor the login.
        let all = each.saturating_mul(config.get_hosts().len() as u32).saturating_add(Duration::from_secs(1));
        let has_no_rule =
            |error: &Error| error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION);
        let connecting = async {
            match config.connect(tls).await {
                // As libpq does, for a server whose pg_hba.conf has `hostnossl`.
                Err(first) if config.get_ssl_mode() == SslMode::Prefer && has_no_rule(&first) => {
                    let plain = config.ssl_mode(SslMode::Disable).connect(unused).await;
                    plain.map_err(|second| if has_no_rule(&second) { first } else { second })
                }
                connected => connected,
            }
        };
        let (database, connection) = self.within(all, connecting).await?;
        // The calls on `database` report the end of the connection.
        tokio::spawn(task(async move { drop(connection.await) }));
        Ok(database)
    }

    /// Makes the tables if they are missing, and returns the cursor.
    async fn prepare(&self, database: &mut Database) -> Result<Option<Cursor>, Fault> {
        let refuse = |problem: String, advice: String| {
            let problem = format!("table {} at {}: {problem}", self.table, self.address);
            Fault::Lasting(Failure::failed(problem).advise(advice))
        };
        let encoding =
            self.within(TRANSACTION_MAX, database.query_typed_one("SHOW server_encoding", &[])).await?;
        let encoding: String = encoding.try_get(0).unwrap_or_default();
        if !matches!(encoding.as_str(), "UTF8" | "SQL_ASCII") {
            let advice = "Use a database with the encoding UTF8.".to_owned();
            return Err(refuse(format!("the encoding {encoding} cannot hold every name"), advice));
        }
        let (cursor, selection) = self.within(TRANSACTION_MAX, self.create(database)).await?;
        if selection != self.selection() {
            let problem = format!("it has {selection}, but this export has {}", self.selection());
            return Err(refuse(problem, format!("Name another --table. {}", self.how_to_begin_again())));
        }
        cursor
            .map(|cursor| cursor.parse())
            .transpose()
            .map_err(|problem| refuse(problem, self.how_to_begin_again()))
    }

    /// Returns the cursor and the selection that it belongs to.
    async fn create(&self, database: &mut Database) -> Result<(Option<String>, String), Error> {
        let (rows, cursor) = (self.table.rows(), self.table.cursor());
        let transaction = begin(database).await?;
        transaction.batch_execute(ONE_AT_A_TIME).await?;
        // `IF NOT EXISTS` needs the right to create, also if the table exists.
        let lacks = "SELECT to_regclass($1) IS NULL, to_regclass($2) IS NULL";
        let lacks = transaction.query_typed_one(lacks, &[text(&rows), text(&cursor)]).await?;
        if lacks.try_get(1)? {
            transaction.batch_execute(&self.table.create_cursor()).await?;
        }
        if lacks.try_get(0)? {
            // The cursor of a table that was dropped would skip rows.
            transaction.batch_execute(&format!("{}; DELETE FROM {cursor}", self.table.create_rows())).await?;
        }
        let first = format!(
            "INSERT INTO {cursor} AS kept (selection) VALUES ($1) ON CONFLICT (one) DO UPDATE \
             SET selection = CASE WHEN kept.cursor IS NULL THEN $1 ELSE kept.selection END RETURNING cursor, selection"
        );
        let kept = transaction.query_typed_one(&first, &[text(&self.selection())]).await?;
        transaction.commit().await?;
        Ok((kept.try_get(0)?, kept.try_get(1)?))
    }

    /// Adds the views, and the columns that the table lacks. Returns the columns that it has then. A role that may only insert rows
    /// goes on without them, and gets a warning.
    async fn complete(&self, database: &mut Database) -> Result<(Vec<Column>, Option<String>), Error> {
        let transaction = begin(database).await?;
        transaction.batch_execute(ONE_AT_A_TIME).await?;
        let query = "SELECT array_agg(attname::text), to_regclass($2) IS NOT NULL AND to_regclass($3) IS NOT NULL \
 FROM pg_attribute WHERE attrelid = to_regclass($1)";
        let names = [self.table.rows(), self.table.view(), self.table.twice()];
        let found = transaction.query_typed_one(query, &names.each_ref().map(text)).await?;
        let (names, has_view): (Vec<String>, bool) = (found.try_get(0)?, found.try_get(1)?);
        let (present, lacking): (Vec<_>, Vec<_>) =
            COLUMNS.iter().partition(|column| names.iter().any(|name| name == column.name));
        if lacking.is_empty() && has_view {
            return Ok((present, None));
        }
        let statements = self.table.complete(&lacking);
        match transaction.batch_execute(&statements).await {
            Ok(()) => transaction.commit().await.map(|()| (COLUMNS.to_vec(), None)),
            Err(error) if passes(&error) => Err(error),
            Err(error) => {
                let (table, why) = (self.table, one_line(&words(&error)));
                let warning = format!(
                    "the export goes on without the newest views or columns of {table}: {why}. Let the table's owner run: {statements}"
                );
                Ok((present, Some(warning)))
            }
        }
    }

    /// Adds the rows of `pages`, which lie between the two cursors. Returns how many were new; `None`: the cursor is elsewhere.
    async fn add(
        &self,
        database: &mut Database,
        columns: &[Column],
        from: Option<Cursor>,
        to: Option<Cursor>,
        pages: &[v1::UsagePage],
    ) -> Result<Option<u64>, Error> {
        let transaction = begin(database).await?;
        let [from, to] = [from, to].map(|cursor| cursor.map(|cursor| cursor.to_string()));
        let update = format!(
            "UPDATE {} SET cursor = $2, updated_at = now() WHERE cursor IS NOT DISTINCT FROM $1 AND selection = $3",
            self.table.cursor()
        );
        if transaction.execute_typed(&update, &[text(&from), text(&to), text(&self.selection())]).await? == 0
        {
            return Ok(None);
        }
        let rows = || pages.iter().flat_map(|page| &page.rows);
        let cells: Vec<Vec<_>> =
            columns.iter().map(|column| rows().map(|row| table::cell(column, row)).collect()).collect();
        let arrays: Vec<_> =
            cells.iter().map(|cells| (cells as &(dyn ToSql + Sync), Type::TEXT_ARRAY)).collect();
        let added = transaction.execute_typed(&self.table.insert(columns), &arrays).await?;
        transaction.commit().await?;
        Ok(Some(added))
    }

    /// The selection in words. A cursor has passed the rows that it leaves out, so it is good for no other one.
    fn selection(&self) -> String {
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

    fn how_to_begin_again(&self) -> String {
        format!(
            "After `DELETE FROM {}_cursor`, an export reads all rows again, and adds those that the table lacks.",
            self.table
        )
    }

    fn of_cluster(&self, failure: Failure) -> Fault {
        let advise = |failure: Failure, why: &str| {
            Fault::Lasting(failure.advise(format!("{why} {}", self.how_to_begin_again())))
        };
        match (failure.kind, failure.reason) {
            // UNSUPPORTED: no member that answers has the rows now.
            (Kind::Unavailable | Kind::Unknown, _) | (Kind::Failed, Some(ErrorReason::Unsupported)) => {
                Fault::Passing(failure)
            }
            (_, Some(ErrorReason::EventsGone)) => {
                advise(failure, "The cluster no longer has rows that the table lacks.")
            }
            (_, Some(ErrorReason::Conflict)) => advise(
                failure,
                "The table's cursor is from another cluster, or from this one before a restore.",
            ),
            _ => Fault::Lasting(failure),
        }
    }

    /// Waits for calls on the database, and says what their error means.
    async fn within<T>(
        &self,
        limit: Duration,
        calls: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Fault> {
        let (problem, passes) = match tokio::time::timeout(limit, calls).await {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(error)) => (words(&error), passes(&error)),
            Err(_) => (format!("no answer in {}", hours_minutes(limit.as_millis() as u64)), true),
        };
        let failure = Failure::failed(format!("PostgreSQL at {}: {}", self.address, one_line(&problem)));
        Err(match passes {
            true => {
                Fault::Passing(failure.advise(
                    "Repeat the command when the database answers: it goes on at the table's cursor.",
                ))
            }
            false => Fault::Lasting(failure),
        })
    }
}

fn text<T: ToSql + Sync>(value: &T) -> (&(dyn ToSql + Sync), Type) {
    (value, Type::TEXT)
}

/// Begins a transaction. If this machine vanishes, the database ends it, and so lets the next export have the cursor.
async fn begin(database: &mut Database) -> Result<Transaction<'_>, Error> {
    let transaction =
        database.build_transaction().isolation_level(IsolationLevel::ReadCommitted).start().await?;
    let ms = TRANSACTION_MAX.as_millis();
    let limits =
        format!("SET LOCAL statement_timeout = {ms}; SET LOCAL idle_in_transaction_session_timeout = {ms}");
    transaction.batch_execute(&limits).await?;
    Ok(transaction)
}

fn words(error: &Error) -> String {
    match (error.as_db_error(), holdfast_tls::first_cause(error)) {
        (Some(refusal), _) => format!("{} (SQLSTATE {})", refusal.message(), refusal.code().code()),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

/// Whether the same call may succeed later.
fn passes(error: &Error) -> bool {
    // Connections, rolled-back transactions, resources, shutdowns and time limits, faults of the system; a standby; a lock.
    const PASSING: [&str; 8] = ["08", "40", "53", "57", "58", "25006", "25P03", "55P03"];
    if let Some(code) = error.code() {
        return PASSING.iter().any(|start| code.code().starts_with(start));
    }
    let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<io::Error>());
    error.is_closed() || cause.is_some_and(|cause| cause.kind() != io::ErrorKind::InvalidData)
}
