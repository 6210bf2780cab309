//! Measures the usage record of one month: its bytes on disk, the time of a report, and the time to find one request.
//!
//! `cargo run --release -p holdfast-node --example usage_figures [REQUESTS [USERS]]`

mod month;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_node::storage::usage::UsageIndex;
use holdfast_node::usage::{Grouping, Indexer, Lines, Reader, Scan};
use holdfast_proto::usage::{FieldSet, Selector, is};
use month::{DAY_MS, Error, START_MS};

fn median(mut run: impl FnMut() -> Result<(), Error>) -> Result<Duration, Error> {
    let mut times = Vec::new();
    for _ in 0..5 {
        let began = Instant::now();
        run()?;
        times.push(began.elapsed());
    }
    times.sort();
    Ok(times[2])
}

fn bytes_of(path: &std::path::Path) -> std::io::Result<u64> {
    if path.is_dir() {
        path.read_dir()?.map(|entry| bytes_of(&entry?.path())).sum()
    } else {
        Ok(path.metadata()?.len())
    }
}

fn main() -> Result<(), Error> {
    let number = |index, default| std::env::args().nth(index).map_or(Ok(default), |text| text.parse());
    let (requests, users, dir) = (number(1, 10_000_000)?, number(2, 1_000)?, tempfile::tempdir()?);
    eprintln!("applying {requests} requests of {users} users");
    let (_, record) = month::month(dir.path(), requests, users)?;
    let rows = record.kept().end - 1;
    println!("{rows} rows, {} bytes a row", record.bytes() / rows);

    let (index, began) = (Arc::new(UsageIndex::new(&dir.path().join("usage-index"))), Instant::now());
    let mut indexer = Indexer::new(Arc::clone(&record), Arc::clone(&index));
    while indexer.step() {}
    println!(
        "index: built in {:.1?}, {} bytes a row",
        began.elapsed(),
        bytes_of(&dir.path().join("usage-index"))? / rows
    );

    for zone in ["UTC", "Europe/Berlin"] {
        let by = if zone == "UTC" { ["tenant", "model", "cost-centre"] } else { ["day", "tenant", "model"] };
        let time = median(|| {
            let mut reader = Reader::new(&record, Some(&index));
            let numbers = reader.between(START_MS, START_MS + 30 * DAY_MS)?;
            let mut report = Lines::new(numbers, Selector::default(), Grouping::new(&by, zone)?);
            while report.step(&mut reader)? {}
            let counted: i128 = report.finish().iter().map(|(.., sums)| sums[1]).sum();
            if counted == requests.into() {
                Ok(())
            } else {
                Err(format!("the report has {counted} requests").into())
            }
        })?;
        println!("report by {} in {zone}: {time:.2?}", by.join(","));
    }

    let selector = Selector::new(&[is("provider_id", ["req_unknown"])])?;
    let time = median(|| {
        let mut reader = Reader::new(&record, Some(&index));
        let mut scan = Scan::of(reader.kept.clone(), &selector);
        while reader.step(&mut scan, FieldSet::BRIEF, |_, _| Ok(true))? {}
        Ok(())
    })?;
    println!("search for a provider's id: {time:.2?}");
    Ok(())
}
