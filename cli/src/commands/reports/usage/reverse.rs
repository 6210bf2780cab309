//! `holdfast usage reverse`: takes back a booking.

use holdfast_client::{CallError, ErrorReason, v1};
use holdfast_ledger::{AdjustmentId, ReservationId};
use holdfast_proto::json::Reversal;

use crate::calls::{self, named_actor};
use crate::commands::money;
use crate::failure::Outcome;
use crate::parse::{self, UnitAmount};
use crate::settings::Settings;
use crate::show::{Money, amounts_text, at_ms, one_line};

/// Options of `usage reverse`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The id of the request or report, as `holdfast usage list` shows it
    #[arg(value_name = "ID")]
    booking: ReservationId,
    /// Take back only this much of a unit, for example "micros=4 USD"; may be repeated [default: all that is left]
    #[arg(long = "amount", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    amounts: Vec<UnitAmount>,
    /// Why you take it back; stored in its row, which the tenant can read
    #[arg(long)]
    reason: String,
    /// The reversal's own id, a ULID; a command that is repeated with the same id for the same booking changes nothing [default: a new id]
    #[arg(long, value_name = "ULID")]
    id: Option<AdjustmentId>,
}

/// Takes the booking back, and shows what stays.
pub async fn run(settings: &Settings, Args { booking, amounts, reason, id }: Args) -> Outcome {
    let id = id.unwrap_or_else(|| AdjustmentId::from_parts(at_ms(), rand::random()));
    let client = calls::client(settings)?;
    let amounts =
        Some(money::typed(&client, &amounts).await?).filter(|amounts| !amounts.is_empty()).map(Into::into);
    let actor = named_actor()?.to_string();
    let request =
        v1::ReverseRequest { id: id.to_string(), booking: booking.to_string(), amounts, actor, reason };
    let answer = client.reverse(request.clone()).await.map_err(|error| {
        let (is_unknown, reason) = (matches!(error, CallError::Unknown(_)), error.reason());
        let failure = calls::failure(&format!("usage reverse {booking}"), error);
        match reason {
            _ if is_unknown => {
                failure.advise(format!("Repeat the command with --id {id}: it is booked only once."))
            }
            Some(ErrorReason::Conflict) => failure.advise(format!(
                "Nothing was changed. `holdfast usage list {booking}` shows the booking and its reversals."
            )),
            _ => failure,
        }
    })?;
    let money = money::for_table(settings, &client, answer.currency.is_some()).await;
    settings
        .output
        .show(&serde_json::json!(Reversal::of(&request, &answer)), || text(booking, &answer, &money))
}

fn text(booking: ReservationId, answer: &v1::ReverseResponse, money: &Money) -> String {
    let [returned, left] =
        [&answer.returned, &answer.left].map(|amounts| amounts_text(amounts.as_ref(), money));
    let when = if answer.changed { "" } else { " earlier" };
    let mut text = format!("taken back{when} from {booking}: {returned}\nleft: {left}\n");
    for note in &answer.stays {
        text += &format!("{}\n", one_line(&note.text));
        text.extend(note.command.iter().map(|command| format!("  {}\n", one_line(command))));
    }
    text
}
