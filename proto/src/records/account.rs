//! Converts accounts to and from their messages in a snapshot.

use holdfast_ledger::event::Statement;
use holdfast_ledger::record::{Account, ClosedAccount, Columns};

use super::wide::{decode_u128, encode_u128};
use crate::table::{convert, nested};
use crate::v1;

/// From the names of all columns, generates the conversions between `Columns` and `v1::StoredColumns`, and two
/// functions that list the columns with their names.
macro_rules! columns {
    ($($column:ident)*) => {
        impl From<&Columns> for v1::StoredColumns {
            fn from(Columns { $($column,)* }: &Columns) -> Self {
                v1::StoredColumns { $($column: encode_u128(*$column),)* }
            }
        }

        impl From<v1::StoredColumns> for Columns {
            fn from(v1::StoredColumns { $($column,)* }: v1::StoredColumns) -> Self {
                Columns { $($column: decode_u128($column),)* }
            }
        }

        /// Each column with its name, in the order of the account equation.
        pub(crate) fn named_columns(Columns { $($column,)* }: &Columns) -> Vec<(&'static str, u128)> {
            vec![$((stringify!($column), *$column),)*]
        }

        /// As [`named_columns`], for changes.
        pub(crate) fn named_columns_mut(Columns { $($column,)* }: &mut Columns) -> Vec<(&'static str, &mut u128)> {
            vec![$((stringify!($column), $column),)*]
        }
    };
}

columns! {
    opening refilled granted corrected shards_back moved_in rule_raise forgiven overdraft_issued
    available reserved spent to_shards carried_forward forfeited overdraft_repaid
    disputed confirmed voided
}

convert! {
    Account <=> StoredAccount { number, generation, epoch_start_ms, columns, legs, shards_past }
    ClosedAccount <=> StoredClosedAccount { lineage, account, epoch_end_ms; encode { slot: 0 } }
    Statement <=> StoredStatement { lineage, unit, generation, epoch_start_ms, columns, at_ms }
}

nested! { Columns as StoredColumns: |it| it.into(), |wire| Ok((*wire).into()); }
