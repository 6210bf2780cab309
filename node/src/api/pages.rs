//! Lists that can be larger than a message. Callers ask for one page after the other. Programs of the first release do not
//! support pagination: they get the whole list, or an error if it does not fit in a message.

use std::str::FromStr;

use holdfast_ledger::Book;
use holdfast_ledger::ids::IdError;
use holdfast_proto::limits::MESSAGE_BYTES_MAX;
use holdfast_proto::{FieldError, v1};
use prost::Message;

use super::access::Permissions;
use super::{Context, fields};
use crate::limits::PAGE_BYTES_MAX;

/// Most bytes of the entries in one answer. The rest of the message is for its other fields, such as all keys of shards.
pub(super) const ENTRIES_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (64 << 10);

/// Bytes of an entry's tag and length in a message.
const ENTRY_HEAD_BYTES: usize = 6;

/// The entry after which a page begins, by its id. `None`: the page begins with the first one.
pub(super) fn parse_after<T: FromStr<Err = IdError>>(
    page: Option<&v1::Page>,
) -> Result<Option<T>, FieldError> {
    let after = page.map(|page| page.after.as_str()).filter(|after| !after.is_empty());
    fields::parse_optional_name("page.after", after)
}

/// The first entries: at most `entries_max`, and as many as fit in `bytes_max`, but at least one. Also returns whether there are
/// more.
pub(super) fn take_first_entries<T: Message>(
    entries: impl Iterator<Item = T>,
    entries_max: usize,
    bytes_max: usize,
) -> (Vec<T>, bool) {
    let mut taken = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        bytes += entry.encoded_len() + ENTRY_HEAD_BYTES;
        if taken.len() >= entries_max || (bytes > bytes_max && !taken.is_empty()) {
            return (taken, true);
        }
        taken.push(entry);
    }
    (taken, false)
}

impl Context {
    /// Most entries on a page if the caller asks for `wanted`; 0: the caller sets no size.
    pub(super) fn entries_max(&self, wanted: u32) -> usize {
        match usize::try_from(wanted) {
            Ok(0) | Err(_) => self.page_entries_max,
            Ok(wanted) => wanted.min(self.page_entries_max),
        }
    }

    /// Collects the entries of a long list that a tenant member or a lead may see, until there are more than fit on a
    /// page. Also returns the book's revision.
    ///
    /// `look` reads one part of the list, adds the visible entries, and returns the last entry that it has read. A page
    /// must not simply end with such a part, because the cursor `next` would then reveal somebody else's entry.
    pub(super) async fn collect_visible<P, T>(
        &self,
        mut after: Option<P>,
        page: Option<&v1::Page>,
        look: impl Fn(Permissions<'_>, &Book, Option<&P>, &mut Vec<T>) -> Option<P>,
    ) -> (u64, Vec<T>) {
        let mut found = Vec::new();
        let most = page.map_or(usize::MAX, |page| self.entries_max(page.entries_max));
        loop {
            let revision;
            (revision, after) = self.read_with_permissions(|permissions, book| {
                (book.revision(), look(permissions, book, after.as_ref(), &mut found))
            });
            if after.is_none() || found.len() > most {
                return (revision, found);
            }
            tokio::task::yield_now().await;
        }
    }

    /// The entries for an answer, and the text for `next`. `entries` begin after `page.after`; `cursor_of` names an
    /// entry.
    pub(super) fn fill_page<T: Message>(
        &self,
        page: Option<&v1::Page>,
        entries: impl Iterator<Item = T>,
        cursor_of: impl Fn(&T) -> String,
    ) -> Result<(Vec<T>, String), FieldError> {
        let Some(page) = page else {
            return match take_first_entries(entries, usize::MAX, ENTRIES_BYTES_MAX) {
                (all, false) => Ok((all, String::new())),
                (_, true) => Err(FieldError::new(
                    "page",
                    "must be set, since the whole list no longer fits in a message. Programs of an earlier release do not set it: \
                     use the program that the nodes run",
                )),
            };
        };
        let (entries, more) = take_first_entries(entries, self.entries_max(page.entries_max), PAGE_BYTES_MAX);
        let next = if more { entries.last().map(cursor_of).unwrap_or_default() } else { String::new() };
        Ok((entries, next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_as_many_entries_as_fit_and_at_least_one() {
        let entry = |bytes: usize| v1::Page { after: "x".repeat(bytes), entries_max: 0 };
        let sizes = |entries: &[usize], entries_max, bytes_max| {
            let (taken, more) =
                take_first_entries(entries.iter().copied().map(entry), entries_max, bytes_max);
            (taken.iter().map(|entry| entry.after.len()).collect::<Vec<_>>(), more)
        };
        assert_eq!(sizes(&[], 2, 100), (vec![], false));
        assert_eq!(sizes(&[10, 20], 2, 100), (vec![10, 20], false));
        assert_eq!(sizes(&[10, 20, 1], 2, 100), (vec![10, 20], true));
        assert_eq!(sizes(&[40, 40, 40], 9, 100), (vec![40, 40], true));
        assert_eq!(sizes(&[400, 1], 9, 100), (vec![400], true), "a large entry has a page of its own");
        assert_eq!(sizes(&[400], 9, 100), (vec![400], false));
        let (taken, _) = take_first_entries((1..1_000).map(entry), usize::MAX, 10_000);
        let whole = taken.iter().map(|entry| entry.encoded_len() + ENTRY_HEAD_BYTES).sum::<usize>();
        assert!(whole <= 10_000 && taken.len() > 100, "{} entries, {whole} bytes", taken.len());
    }
}
