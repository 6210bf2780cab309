//! Finds out whether a refused secret has expired or is unknown, so that the caller gets the right error. The book
//! finds only valid credentials by their secret, so this file keeps a list of expiry times.

use std::collections::BTreeMap;
use std::time::Instant;

use holdfast_ledger::Book;
use holdfast_ledger::credential::SecretHash;
use parking_lot::Mutex;

use crate::limits::EXPIRIES_PAUSE_PER_CREDENTIAL;

/// The expiry times of the credentials that have one.
#[derive(Default)]
pub(super) struct Expiries(Mutex<Option<ExpiryList>>);

struct ExpiryList {
    ends_ms: BTreeMap<SecretHash, u64>,
    revision: u64,
    /// The list is not made again before this time. Anybody can send wrong secrets, and each would cause a walk over all credentials.
    kept_until: Instant,
}

impl Expiries {
    /// When the credential with this secret has expired, ms. Ask only about secrets that the book does not find.
    pub(super) fn ended_at_ms(&self, book: &Book, secret: &SecretHash, now_ms: u64) -> Option<u64> {
        let mut listed = self.0.lock();
        listed.take_if(|listed| listed.revision != book.revision() && Instant::now() >= listed.kept_until);
        let listed = listed.get_or_insert_with(|| {
            let mut ends_ms = BTreeMap::new();
            let mut kept_until = Instant::now();
            for row in book.credentials() {
                ends_ms.extend(
                    book.find_credential_end_ms(row).map(|end_ms| (row.credential.secret_hash, end_ms)),
                );
                kept_until += EXPIRIES_PAUSE_PER_CREDENTIAL;
            }
            ExpiryList { ends_ms, revision: book.revision(), kept_until }
        });
        listed.ends_ms.get(secret).copied().filter(|end_ms| *end_ms <= now_ms.max(book.clock_ms()))
    }
}
