//! Tests of taking over a journal of the first release.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;

use holdfast_client::admission::engine::journal::Journal;

use super::{TAKE_OVER, wait_for_release};

/// Makes a journal as the first release left it.
fn leave_earlier(dir: &Path, left: &[(&str, &str)]) {
    fs::create_dir_all(dir).unwrap();
    let db = sled::Config::new().path(dir.join("db")).flush_every_ms(None).open().unwrap();
    for (key, value) in left {
        db.insert(key, *value).unwrap();
    }
    db.flush().unwrap();
    drop(db);
    wait_for_release(&dir.join("db"));
}

/// The entries after a start, as `KEY=VALUE KEY=VALUE`.
fn open(dir: &Path) -> String {
    let (journal, left) = Journal::open(dir, Some(TAKE_OVER)).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(journal.close());
    let told =
        left.iter().map(|entry| format!("{}={}", entry.key.escape_ascii(), entry.value.escape_ascii()));
    told.collect::<Vec<_>>().join(" ")
}

/// The files of the journal, but for its lock.
fn names(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name != "lock").collect()
}

#[test]
fn what_the_first_release_left_is_taken_over_whenever_that_was_cut_off() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, left) = (dir.path(), [("a", "1"), ("b", "2")]);
    let wanted = "a=1 b=2";

    leave_earlier(dir, &left);
    // Killed while the store was opened, and again while the new log was written.
    fs::write(dir.join("opening"), "1\n").unwrap();
    fs::write(dir.join("entries.new"), "HJ").unwrap();
    assert_eq!(open(dir), wanted);
    assert_eq!((names(dir), open(dir)), (vec!["entries.log".to_owned()], wanted.to_owned()));

    // Killed before the old store was renamed.
    leave_earlier(dir, &left);
    assert_eq!(open(dir), wanted);
    assert_eq!((names(dir), open(dir)), (vec!["entries.log".to_owned()], wanted.to_owned()));

    // Killed while the old store was removed.
    leave_earlier(dir, &left);
    fs::rename(dir.join("db"), dir.join("db-taken-over")).unwrap();
    fs::remove_file(dir.join("db-taken-over/conf")).unwrap();
    assert_eq!(open(dir), wanted);
    assert_eq!((names(dir), open(dir)), (vec!["entries.log".to_owned()], wanted.to_owned()));

    // The gateway went back to the first release for a while.
    leave_earlier(dir, &[("c", "3")]);
    assert_eq!(open(dir), "a=1 b=2 c=3");
}

#[test]
fn a_store_that_ends_the_process_each_time_is_put_aside() {
    let dir = tempfile::tempdir().unwrap();
    let found_after = |openings: &str| {
        leave_earlier(dir.path(), &[("a", "1")]);
        let _ = fs::remove_file(dir.path().join("entries.log"));
        fs::write(dir.path().join("opening"), openings).unwrap();
        open(dir.path())
    };
    // Killed while the store was opened, or before the counter was written. That is no damage.
    for openings in ["", "1\n", "2\n"] {
        assert_eq!(found_after(openings), "a=1", "{openings:?}");
    }
    assert_eq!(found_after("3\n"), "");
    assert_eq!(names(dir.path()).iter().filter(|name| name.starts_with("damaged-")).count(), 1);
    assert!(!dir.path().join("opening").exists());
}

#[test]
fn a_store_that_cannot_be_read_stays_where_it_is_while_the_disk_is_to_blame() {
    let dir = tempfile::tempdir().unwrap();
    leave_earlier(dir.path(), &[("a", "1")]);
    // A file in the place of the directory makes every access fail with an I/O error.
    let (db, away) = (dir.path().join("db"), dir.path().join("away"));
    fs::rename(&db, &away).unwrap();
    fs::write(&db, b"").unwrap();
    for _ in 0..5 {
        assert!(Journal::open(dir.path(), Some(TAKE_OVER)).is_err());
    }
    fs::remove_file(&db).unwrap();
    fs::rename(&away, &db).unwrap();
    assert_eq!(open(dir.path()), "a=1");
}
