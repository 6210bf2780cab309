//! `GET /api/usage/rows` and `GET /api/admin/usage/rows`: a page of the usage record.

use std::time::Instant;

use axum::Json;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_client::usage::is;
use holdfast_client::{ReservationId, v1};
use holdfast_proto::usage::{Coverage, UsageRow};
use schemars::JsonSchema;
use serde::Serialize;

use super::Reader;
use crate::answer::{ErrorAnswer, format_for_message};
use crate::limits::{RECORD_PAGE_TIME, USAGE_LINES_MAX};

const ROWS_DEFAULT: u32 = 100;

#[derive(Serialize, JsonSchema)]
pub(in crate::api) struct UsageRows {
    rows: Vec<UsageRow>,
    /// There may be further rows, also if this page is empty
    more: bool,
    /// `after` for the next page
    next: Option<String>,
    coverage: Option<Coverage>,
}

pub(in crate::api) async fn rows(reader: Reader) -> Result<Json<UsageRows>, ErrorAnswer> {
    reader.rows(&["order", "most", "after", "legs"]).await.map(Json)
}

impl Reader {
    /// Reads one page. `own` lists the route's query parameters, besides those that choose rows.
    pub(in crate::api) async fn rows(&self, own: &[&str]) -> Result<UsageRows, ErrorAnswer> {
        let mut request = self.page_request(own)?;
        let _permit = self.permit()?;
        let mut rows = Vec::new();
        let mut coverage = None;
        let began = Instant::now();
        // A node examines only a limited number of rows for each page, so its page may be short.
        let more = loop {
            let page = self.client.usage_page(request.clone()).await.map_err(self.of_error)?;
            rows.extend(page.rows.iter().map(UsageRow::of));
            coverage = coverage.or(page.coverage.as_ref().map(Coverage::from));
            request.after = page.next.or(request.after);
            request.rows_max = request.rows_max.saturating_sub(page.rows.len() as u32);
            if !page.more || request.rows_max == 0 || began.elapsed() >= RECORD_PAGE_TIME {
                break page.more;
            }
        };
        Ok(UsageRows {
            rows,
            more,
            coverage,
            next: request.after.map(|cursor| encode_cursor(cursor, request.newest_first)),
        })
    }

    fn page_request(&self, own: &[&str]) -> Result<v1::ListUsageRequest, String> {
        let (parameters, mut selection) = self.choose(own)?;
        let search = parameters.get("search").map(str::trim).filter(|text| !text.is_empty());
        selection.filters.extend(search.map(make_id_filter));
        let newest_first = parameters.word("order", &["newest", "oldest"])? != Some("oldest");
        let most = |text: &str| {
            let most =
                text.parse::<u32>().ok().filter(|most| (1..=USAGE_LINES_MAX).contains(&u64::from(*most)));
            most.ok_or_else(|| {
                format!("most is {:?}; must be from 1 to {USAGE_LINES_MAX}", format_for_message(text))
            })
        };
        Ok(v1::ListUsageRequest {
            selection: Some(selection),
            after: parameters.get("after").map(|text| decode_cursor(text, newest_first)).transpose()?,
            newest_first,
            rows_max: parameters.get("most").map_or(Ok(ROWS_DEFAULT), most)?,
            // With `legs=true`, each row also shows its legs.
            whole: parameters.word("legs", &["true", "false"])? == Some("true"),
            ..v1::ListUsageRequest::default()
        })
    }
}

/// Makes a filter that searches for an id. The format of the id decides which column is searched.
fn make_id_filter(text: &str) -> v1::UsageFilter {
    match text.parse::<ReservationId>() {
        Ok(id) => is("id", holdfast_proto::usage::list_booking_ids(id)),
        Err(_) if text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            is("trace_id", [text])
        }
        Err(_) => is("provider_id", [text]),
    }
}

/// Encodes 17 bytes as base64: 1 for the sort order, 8 for `record` and 8 for `number`. The order is included because
/// in the opposite order the cursor would give the same rows again.
fn encode_cursor(cursor: v1::UsageCursor, newest_first: bool) -> String {
    let position = u128::from(cursor.record) << 64 | u128::from(cursor.number);
    URL_SAFE_NO_PAD.encode([&[u8::from(newest_first)][..], &position.to_be_bytes()].concat())
}

fn decode_cursor(text: &str, newest_first: bool) -> Result<v1::UsageCursor, String> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok().and_then(|bytes| <[u8; 17]>::try_from(bytes).ok());
    let Some([order @ 0..=1, position @ ..]) = bytes else {
        return Err("after is no cursor; it must be `next` of the page before".to_owned());
    };
    if order != u8::from(newest_first) {
        return Err("after is from a page in the other order; send the same order as before".to_owned());
    }
    let position = u128::from_be_bytes(position);
    Ok(v1::UsageCursor { record: (position >> 64) as u64, number: position as u64 })
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn a_cursor_is_read_back_only_whole_and_in_its_order() {
        let mut random = ChaCha8Rng::seed_from_u64(218);
        for _ in 0..2_000 {
            let cursor = v1::UsageCursor { record: random.random(), number: random.random() };
            let order = random.random();
            let text = encode_cursor(cursor, order);
            assert_eq!(decode_cursor(&text, order), Ok(cursor));
            assert!(decode_cursor(&text, !order).is_err());
            assert!(decode_cursor(&text[..random.random_range(0..text.len())], order).is_err());
        }
    }
}
