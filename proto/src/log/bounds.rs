//! Converts calendars, with the bounds of their epochs, between the ledger's types and the messages in the log.

use holdfast_ledger::command::EpochBounds;
use holdfast_ledger::plan::{Calendar, Period};

use crate::field::FieldError;
use crate::table::{convert, nested};
use crate::v1;
use crate::v1::calendar::Period as Wire;

convert! { EpochBounds <=> EpochBounds { calendar, bounds_ms } }
nested! { Calendar as Calendar: |it| it.into(), |wire| wire.try_into(); }

impl From<&Calendar> for v1::Calendar {
    fn from(Calendar { period, zone }: &Calendar) -> Self {
        let (kind, count) = match *period {
            Period::Seconds(count) => (Wire::Seconds, count),
            Period::Hour => (Wire::Hour, 0),
            Period::Day => (Wire::Day, 0),
            Period::Week(weekday) => (Wire::Week, weekday.into()),
            Period::Month(day) => (Wire::Month, day.into()),
            Period::Year(month) => (Wire::Year, month.into()),
            Period::Days(count) => (Wire::Days, count.into()),
            Period::Lifetime => (Wire::Lifetime, 0),
            Period::Anchored { months, .. } => (Wire::Anchored, months.into()),
        };
        let anchor_ms = if let Period::Anchored { anchor_ms, .. } = *period { anchor_ms } else { 0 };
        v1::Calendar { period: kind as i32, count, zone: zone.clone(), anchor_ms }
    }
}

impl TryFrom<&v1::Calendar> for Calendar {
    type Error = FieldError;

    fn try_from(wire: &v1::Calendar) -> Result<Self, FieldError> {
        let number = wire.period;
        let unknown =
            || FieldError::new("period", format!("has the number {number}, which is not known here"));
        let small = || {
            u8::try_from(wire.count)
                .map_err(|_| FieldError::new("count", format!("is {}, not below 256", wire.count)))
        };
        let period =
            match Wire::try_from(number).map_err(|_| unknown())? {
                Wire::Unspecified => return Err(FieldError::missing("period")),
                Wire::Seconds => Period::Seconds(wire.count),
                Wire::Hour => Period::Hour,
                Wire::Day => Period::Day,
                Wire::Week => Period::Week(small()?),
                Wire::Month => Period::Month(small()?),
                Wire::Year => Period::Year(small()?),
                Wire::Days => {
                    let count = u16::try_from(wire.count);
                    Period::Days(count.map_err(|_| {
                        FieldError::new("count", format!("is {}, not below 65536", wire.count))
                    })?)
                }
                Wire::Lifetime => Period::Lifetime,
                Wire::Anchored => Period::Anchored { months: small()?, anchor_ms: wire.anchor_ms },
            };
        Ok(Calendar { period, zone: wire.zone.clone() })
    }
}
