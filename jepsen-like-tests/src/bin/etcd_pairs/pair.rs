//! A reserve and settle pair by compare-and-swap, retried after conflicts.

use parking_lot::Mutex;

use crate::account::{Account, account_key, encode_reservation, reservation_key};
use crate::kv::{Compare, KeyValue, Kv, RangeRequest, RequestOp, TxnRequest, TxnResponse, response_op};

/// The amount that each pair holds and uses.
pub const HELD: u64 = 10;
pub const ACTUAL: u64 = 7;
/// Opening balance of each account: more than any run can spend.
pub const OPENING: u64 = 1 << 60;
/// Pause between two checks of a member's applied state.
const APPLY_PAUSE: std::time::Duration = std::time::Duration::from_millis(20);

/// How a client gets an account's revision before it writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    /// Reads the account, then writes if it has not changed.
    Read,
    /// As `read`, but from the member's applied state. This is cheaper, and the comparison still protects the write.
    ReadLocal,
    /// Writes at once, based on the last known value. Gets a new value only from the answer to a conflict.
    Cached,
}

/// The last known value of an account, and the revision that wrote it.
#[derive(Clone, Copy)]
struct VersionedAccount {
    account: Account,
    mod_revision: i64,
}

/// Why a pair failed.
#[derive(Debug)]
pub enum Failure {
    /// etcd answered with an error or too late.
    Status(tonic::Code),
    /// The stored data is not what the benchmark wrote.
    Wrong(&'static str),
}

/// Shared by the clients of a run.
pub struct EtcdLedger {
    mode: Mode,
    cache: Vec<Mutex<Option<VersionedAccount>>>,
}

impl EtcdLedger {
    /// A number of accounts, none of which is read yet.
    pub fn new(mode: Mode, accounts: usize) -> Self {
        EtcdLedger { mode, cache: (0..accounts).map(|_| Mutex::new(None)).collect() }
    }

    /// Writes every account's opening balance.
    pub async fn open(&self, kv: &Kv) -> Result<(), Failure> {
        let opening = Account { available: OPENING, reserved: 0, spent: 0 };
        // By default, etcd allows 128 operations per transaction.
        for chunk in (0..self.cache.len()).collect::<Vec<_>>().chunks(100) {
            let success =
                chunk.iter().map(|number| RequestOp::put(&account_key(*number), opening.encode())).collect();
            let request = TxnRequest { success, ..TxnRequest::default() };
            kv.txn(request).await.map_err(|status| Failure::Status(status.code()))?;
        }
        Ok(())
    }

    /// Waits until a member's applied state has every account, since `read-local` reads it.
    pub async fn wait_until_applied(&self, kv: &Kv) -> Result<(), Failure> {
        loop {
            let rows = all_accounts(kv, true).await?;
            if rows.len() == self.cache.len() {
                return Ok(());
            }
            tokio::time::sleep(APPLY_PAUSE).await;
        }
    }

    /// The sums of reserved and spent over all accounts.
    pub async fn sums(&self, kv: &Kv) -> Result<(u64, u64), Failure> {
        let mut sums = (0, 0);
        for row in all_accounts(kv, false).await? {
            let account = Account::decode(&row.value).ok_or(Failure::Wrong("account record"))?;
            sums = (sums.0 + account.reserved, sums.1 + account.spent);
        }
        Ok(sums)
    }

    /// Reserves and settles on one account. Returns the number of conflicts.
    pub async fn pair(&self, kv: &Kv, number: usize, id: u128) -> Result<u64, Failure> {
        let reservation = reservation_key(id);
        // State 1 is RESERVED, and state 2 is SETTLED.
        let held = encode_reservation(1, number, HELD, 0);
        let (reserved_at, conflicts) =
            self.swap(kv, number, &reservation, 0, held, |account| account.reserve(HELD)).await?;
        let ended = encode_reservation(2, number, HELD, ACTUAL);
        let settle = |account: Account| account.settle(HELD, ACTUAL);
        let (_, more) = self.swap(kv, number, &reservation, reserved_at, ended, settle).await?;
        Ok(conflicts + more)
    }

    /// Changes the account and writes the reservation in one transaction, if neither has changed in the meantime. A
    /// `reservation_revision` of 0 requires that the reservation does not exist. Returns the new revision and the
    /// number of conflicts.
    async fn swap(
        &self,
        kv: &Kv,
        number: usize,
        reservation: &[u8],
        reservation_revision: i64,
        record: Vec<u8>,
        change: impl Fn(Account) -> Option<Account>,
    ) -> Result<(i64, u64), Failure> {
        let key = account_key(number);
        let mut seen = self.get_account(kv, number, &key).await?;
        let mut conflicts = 0;
        loop {
            let next = change(seen.account).ok_or(Failure::Wrong("account columns"))?;
            let request = TxnRequest {
                compare: vec![
                    Compare::unchanged_since(&key, seen.mod_revision),
                    Compare::unchanged_since(reservation, reservation_revision),
                ],
                success: vec![
                    RequestOp::put(&key, next.encode()),
                    RequestOp::put(reservation, record.clone()),
                ],
                failure: vec![RequestOp::get(&key)],
            };
            let answer = kv.txn(request).await.map_err(|status| Failure::Status(status.code()))?;
            if answer.succeeded {
                let mod_revision = answer.header.ok_or(Failure::Wrong("header"))?.revision;
                self.remember(number, VersionedAccount { account: next, mod_revision });
                return Ok((mod_revision, conflicts));
            }
            conflicts += 1;
            seen = read_conflicting_account(&answer)?;
            self.remember(number, seen);
        }
    }

    async fn get_account(&self, kv: &Kv, number: usize, key: &[u8]) -> Result<VersionedAccount, Failure> {
        if self.mode == Mode::Cached
            && let Some(seen) = *self.cache[number].lock()
        {
            return Ok(seen);
        }
        let request = RangeRequest {
            key: key.to_vec(),
            serializable: self.mode == Mode::ReadLocal,
            ..RangeRequest::default()
        };
        let answer = kv.range(request).await.map_err(|status| Failure::Status(status.code()))?;
        let row = answer.kvs.first().ok_or(Failure::Wrong("missing account"))?;
        let account = Account::decode(&row.value).ok_or(Failure::Wrong("account record"))?;
        Ok(VersionedAccount { account, mod_revision: row.mod_revision })
    }

    fn remember(&self, number: usize, seen: VersionedAccount) {
        let mut cached = self.cache[number].lock();
        if cached.is_none_or(|old| old.mod_revision < seen.mod_revision) {
            *cached = Some(seen);
        }
    }
}

/// Reads all accounts. The range ends before the character that follows the slash.
async fn all_accounts(kv: &Kv, serializable: bool) -> Result<Vec<KeyValue>, Failure> {
    let request = RangeRequest { key: b"account/".to_vec(), range_end: b"account0".to_vec(), serializable };
    Ok(kv.range(request).await.map_err(|status| Failure::Status(status.code()))?.kvs)
}

/// The account in the answer to a conflict.
fn read_conflicting_account(answer: &TxnResponse) -> Result<VersionedAccount, Failure> {
    let Some(Some(response_op::Response::Range(range))) = answer.responses.first().map(|op| &op.response)
    else {
        return Err(Failure::Wrong("conflict answer"));
    };
    let row = range.kvs.first().ok_or(Failure::Wrong("missing account"))?;
    let account = Account::decode(&row.value).ok_or(Failure::Wrong("account record"))?;
    Ok(VersionedAccount { account, mod_revision: row.mod_revision })
}
