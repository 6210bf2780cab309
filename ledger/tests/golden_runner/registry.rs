//! `entry SPACE NAME id=1 deadline=TIME [tenant=T] [expected=VERSION] [value=TEXT [ends=TIME]] [event=KIND]`

use holdfast_ledger::Command;
use holdfast_ledger::event::Act;
use holdfast_ledger::registry::{EntryKey, EntryValue, WriteEntry, WriteId, Written};

use super::script::Words;
use super::time;

pub fn write(words: &Words, now_ms: u64) -> Command {
    let moment = |key| words.option(key).map(|text| time::parse(text, now_ms));
    let [space, name] = [0, 1].map(|at| words.plain[at].as_str().into());
    Command::WriteEntry(Box::new(WriteEntry {
        key: EntryKey { space, name, tenant: words.option("tenant").map(|name| name.parse().unwrap()) },
        expected: words.option("expected").map(|version| version.parse().unwrap()),
        value: words
            .option("value")
            .map(|text| EntryValue { bytes: text.as_bytes().into(), ends_at_ms: moment("ends") }),
        write: WriteId {
            id: words.option("id").unwrap().parse().unwrap(),
            deadline_ms: moment("deadline").unwrap(),
        },
        by_operator: false,
        event: words.option("event").map(|kind| Act {
            kind: kind.into(),
            actor: "ops".parse().unwrap(),
            what: "it".into(),
        }),
    }))
}

pub fn show(written: &Written) -> String {
    match written {
        Written::Conflict(Some(entry)) => {
            format!("Conflict({} at version {})", entry.value.bytes.escape_ascii(), entry.version)
        }
        other => format!("{other:?}"),
    }
}
