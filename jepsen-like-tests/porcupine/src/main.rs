//! Judges a history file of `torment`.

use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use holdfast_porcupine::judge;

/// Check whether a history is linearizable. Exit status: 0 it is, 1 it is not, 2 no verdict
#[derive(Parser)]
#[command(name = "porcupine")]
struct Args {
    /// The file history.jsonl of `torment --directory DIR`
    history: PathBuf,
    /// Print one JSON object to standard output
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let file = File::open(&args.history).map_err(|error| error.to_string());
    let judgement = match file.and_then(|file| judge(BufReader::new(file))) {
        Ok(judgement) => judgement,
        Err(why) => {
            eprintln!("porcupine: {}: {why}", args.history.display());
            return ExitCode::from(2);
        }
    };
    let (verdict, status) = match (&judgement.not_linearizable[..], &judgement.undecided[..]) {
        ([], []) => ("linearizable".to_owned(), 0),
        ([], tenants) => (format!("undecided for {tenants:?}"), 2),
        (tenants, _) => (format!("not linearizable for {tenants:?}"), 1),
    };
    if args.json {
        println!("{}", serde_json::json!(judgement));
    } else {
        println!("{verdict}: {} calls on {} budgets", judgement.calls, judgement.budgets);
    }
    ExitCode::from(status)
}
