//! Measures the usage record of one month: its bytes on disk, and the time to write it, to sum it, to list it and to search it.
//!
//! `cargo run --release -p holdfast-node --example usage_figures [REQUESTS [USERS [RULES_VERSION]]]`

mod month;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_node::storage::usage::UsageIndex;
use holdfast_node::usage::{Grouping, Indexer, Lines, Reader, Scan};
use holdfast_proto::usage::{FieldSet, Selector, parse_filter, read_row};
use month::{DAY_MS, Error, START_MS};

/// Prints the median of three runs.
fn measure(what: &str, rows: u64, mut run: impl FnMut() -> Result<(), Error>) -> Result<(), Error> {
    let mut times = Vec::new();
    for _ in 0..3 {
        let began = Instant::now();
        run()?;
        times.push(began.elapsed());
    }
    times.sort();
    show(what, times[1], rows);
    Ok(())
}

fn show(what: &str, time: Duration, rows: u64) {
    println!("{what}: {time:.2?}, {} ns a row", time.as_nanos() / u128::from(rows));
}

fn bytes_of(path: &std::path::Path) -> std::io::Result<u64> {
    if path.is_dir() {
        path.read_dir()?.map(|entry| bytes_of(&entry?.path())).sum()
    } else {
        Ok(path.metadata()?.len())
    }
}

fn report(mut reader: Reader<'_>, by: &str, zone: &str, requests: u64) -> Result<(), Error> {
    let numbers = reader.between(START_MS, START_MS + 30 * DAY_MS)?;
    let mut report =
        Lines::new(numbers, Selector::default(), Grouping::new(&Vec::from_iter(by.split(',')), zone)?);
    while report.step(&mut reader)? {}
    let counted: i128 = report.finish().iter().map(|(.., sums)| sums[1]).sum();
    if counted == requests.into() { Ok(()) } else { Err(format!("the report has {counted} requests").into()) }
}

fn list(mut reader: Reader<'_>, filter: &str, fields: FieldSet) -> Result<(), Error> {
    let mut scan = Scan::of(reader.kept.clone(), &Selector::new(&[parse_filter(filter)?])?);
    let mut decode = |number, bytes: &[u8]| {
        std::hint::black_box(read_row(bytes, number, fields == FieldSet::ALL)?);
        Ok(true)
    };
    while reader.step(&mut scan, fields, &mut decode)? {}
    Ok(())
}

fn main() -> Result<(), Error> {
    let number = |index, default| std::env::args().nth(index).map_or(Ok(default), |text| text.parse());
    let requests = number(1, 10_000_000)?;
    let users = number(2, 1_000)?;
    let rules_version = number(3, RULES_VERSION_MAX.into())?.try_into()?;
    let dir = tempfile::tempdir()?;
    eprintln!("applying {requests} requests of {users} users");
    let record = month::open_record(dir.path(), 0)?;
    let began = Instant::now();
    month::month(&record, requests, users, rules_version)?;
    let rows = record.kept().end - 1;
    show("make, apply and write the requests", began.elapsed(), rows);
    println!("{rows} rows, {} bytes a row", record.bytes() / rows);

    let index = Arc::new(UsageIndex::new(&dir.path().join("usage-index")));
    let began = Instant::now();
    let mut indexer = Indexer::new(Arc::clone(&record), Arc::clone(&index));
    while indexer.step() {}
    show("build the index", began.elapsed(), rows);
    println!("the index has {} bytes a row", bytes_of(&dir.path().join("usage-index"))? / rows);

    let reader = || Reader::new(&record, Some(&index));
    for (by, zone) in [("tenant,model,cost-centre", "UTC"), ("day,tenant,model", "Europe/Berlin")] {
        measure(&format!("report by {by} in {zone}"), rows, || report(reader(), by, zone, requests))?;
    }
    for by in ["tenant,model", "user,key"] {
        let what = format!("report by {by} without the index");
        measure(&what, rows, || report(Reader::new(&record, None), by, "UTC", requests))?;
    }
    for filter in ["provider_id=req_unknown", "key=key-7", "tokens>=71000", "kind=settlement"] {
        measure(&format!("list {filter}"), rows, || list(reader(), filter, FieldSet::BRIEF))?;
    }
    measure("list all with legs and receipts", rows, || list(reader(), "kind=settlement", FieldSet::ALL))
}
