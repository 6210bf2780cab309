//! Tests of the journal as the gateway uses it.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use futures_util::future::join_all;

use super::{entries, log, put};
use crate::admission::engine::journal::{Entry, Journal, Space, format};
use crate::admission::engine::limits::{JOURNAL_KEY_BYTES_MAX, JOURNAL_VALUE_BYTES_MAX};

const HERE: Space = Space::OPERATIONS;

#[tokio::test]
async fn what_was_written_is_there_after_it_was_opened_again() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("made/if/absent");
    let (journal, left) = Journal::open(&path, None).unwrap();
    assert_eq!(left, []);
    journal.put(HERE, b"b", b"2".to_vec()).await.unwrap();
    journal.put(Space(7), b"b", b"other".to_vec()).await.unwrap();
    journal.put(HERE, b"a", b"1".to_vec()).await.unwrap();
    journal.put(HERE, b"c", b"3".to_vec()).await.unwrap();
    journal.forget(HERE, b"b").await;
    journal.close().await;
    assert!(journal.put(HERE, b"d", Vec::new()).await.is_err());

    let entry = |space, key: &[u8], value: &[u8]| Entry { space, key: key.into(), value: value.into() };
    let wanted = [entry(HERE, b"a", b"1"), entry(HERE, b"c", b"3"), entry(Space(7), b"b", b"other")];
    let (journal, left) = Journal::open(&path, None).unwrap();
    assert_eq!(left, wanted);
    // The file contains secrets.
    assert_eq!(fs::metadata(log(&path)).unwrap().permissions().mode() & 0o777, 0o600);
    // Only one gateway can use a journal.
    assert!(Journal::open(&path, None).err().unwrap().to_string().contains("another gateway"));
    journal.close().await;
    assert_eq!(Journal::open(&path, None).unwrap().1, wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_confirmed_is_in_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let (journal, _) = Journal::open(dir.path(), None).unwrap();
    join_all((0..100_u8).map(async |nth| {
        journal.put(HERE, &[nth], vec![nth; 100]).await.unwrap();
        // The next write may be under way.
        let found = format::read(&fs::read(log(dir.path())).unwrap()).unwrap().entries;
        assert!(found.iter().any(|entry| entry == (HERE, &[nth][..], &[nth; 100][..])), "{nth}");
        journal.forget(HERE, &[nth]).await;
    }))
    .await;
    journal.close().await;
    assert_eq!(Journal::open(dir.path(), None).unwrap().1, []);
}

#[tokio::test]
async fn what_is_forgotten_is_written_without_another_write() {
    let dir = tempfile::tempdir().unwrap();
    let (journal, _) = Journal::open(dir.path(), None).unwrap();
    journal.put(HERE, b"a", b"1".to_vec()).await.unwrap();
    journal.forget(HERE, b"a").await;
    let until = std::time::Instant::now() + std::time::Duration::from_mins(1);
    while format::read(&fs::read(log(dir.path())).unwrap()).unwrap().entries != entries([]) {
        assert!(std::time::Instant::now() < until, "the removal was not written");
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    journal.close().await;
}

#[tokio::test]
async fn a_flush_covers_what_came_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let (journal, _) = Journal::open(dir.path(), None).unwrap();
    assert!(journal.put_soon(HERE, b"a", b"1".to_vec()));
    journal.flush().await.unwrap();
    assert_eq!(format::read(&fs::read(log(dir.path())).unwrap()).unwrap().entries, entries([put("a", "1")]));
    journal.flush().await.unwrap();
    journal.close().await;
    assert!(journal.flush().await.is_err());
}

#[tokio::test]
async fn entries_are_bounded() {
    let dir = tempfile::tempdir().unwrap();
    let (journal, _) = Journal::open(dir.path(), None).unwrap();
    let (key, value) = ([1; JOURNAL_KEY_BYTES_MAX], vec![2; JOURNAL_VALUE_BYTES_MAX]);
    journal.put(HERE, &key, value.clone()).await.unwrap();
    assert!(journal.put(HERE, &[1; JOURNAL_KEY_BYTES_MAX + 1], Vec::new()).await.is_err());
    assert!(journal.put(HERE, &key, vec![2; JOURNAL_VALUE_BYTES_MAX + 1]).await.is_err());
    journal.forget(HERE, &[1; JOURNAL_KEY_BYTES_MAX + 1]).await;
    journal.close().await;
    assert_eq!(Journal::open(dir.path(), None).unwrap().1, [Entry { space: HERE, key: key.to_vec(), value }]);
}

/// `/dev/full` refuses every write. `/dev/null` accepts writes and cannot be synced.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_disk_that_fails_ends_the_journal() {
    use crate::admission::engine::journal::store::Store;

    for (device, why) in [("/dev/full", "No space left on device"), ("/dev/null", "Invalid argument")] {
        let dir = tempfile::tempdir().unwrap();
        let mut store = Store::open(dir.path(), None).unwrap();
        store.add(put("a", "1"));
        store.write().unwrap();
        store.log.file = fs::File::options().write(true).open(device).unwrap();
        let journal = Journal::start(store, fs::File::create(dir.path().join("lock")).unwrap()).unwrap();
        let (first, second) =
            tokio::join!(journal.put(HERE, b"b", b"2".to_vec()), journal.put(HERE, b"c", b"3".to_vec()));
        let failure = journal.wait_for_failure().await;
        assert_eq!((first, second), (Err(failure.clone()), Err(failure.clone())), "{device}");
        let text = failure.to_string();
        assert!(text.starts_with("the journal of operations has failed: ") && text.contains(why), "{text}");
        assert_eq!(journal.put(HERE, b"d", b"4".to_vec()).await, Err(failure), "{device}");
        journal.close().await;
        // Confirmed entries are still there when the disk works again.
        assert_eq!(*Store::open(dir.path(), None).unwrap().entries(), entries([put("a", "1")]), "{device}");
    }
}
