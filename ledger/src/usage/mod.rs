//! The rows of the usage record. The ledger numbers the rows and hands them to its node after each log entry; it keeps
//! none of them. docs/reference/usage-record.md has the rules.

pub mod refund;
pub mod reversal;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use crate::answer::{Reason, Receipt};
use crate::command::Request;
use crate::event::{Event, Statement};
use crate::ids::{
    ActorName, GatewayName, LimitId, ModelName, RegionName, ReservationId, RouteName, ShardId, TenantId,
    UpstreamName, UserId,
};
use crate::labels::{Labels, LineageId, MODEL, REGION, join_dimensions};
use crate::limits::DETAILS_BYTES_MAX;
use crate::plan::OtherNames;
use crate::unit::{Amounts, Unit};

/// What the sender of a command knows of a request. To the book these are bytes, which it passes on to the row.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Details(Option<Arc<[u8]>>);

impl Details {
    /// Nothing is known.
    pub const NONE: Details = Details(None);

    /// `None`: there are more than [`DETAILS_BYTES_MAX`] bytes.
    pub fn new(bytes: &[u8]) -> Option<Details> {
        (bytes.len() <= DETAILS_BYTES_MAX).then(|| Details((!bytes.is_empty()).then(|| bytes.into())))
    }

    /// Whether nothing is known.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The bytes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl fmt::Debug for Details {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.as_bytes().len())
    }
}

/// The key of the upstream in [`Named`]. It sorts after those of the model and the region.
const UPSTREAM: &str = "\u{4}";

/// The key of the model's other names in [`Named`]. It sorts last.
const OTHER_NAMES: &str = "\u{5}";

/// Separates the other names in [`Named`]. No name can contain it.
const NAME_SEPARATOR: &str = "\n";

/// The model and the region that a request names, the model's other names, and the upstream of an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Named(pub(crate) Labels);

impl Named {
    /// Stores both names in one shared string.
    pub fn new(model: Option<&ModelName>, region: Option<&RegionName>) -> Named {
        Named(join_dimensions(None, model, region, Labels::none()))
    }

    /// Adds the upstream, if the reservation is for an attempt there.
    #[must_use]
    pub fn at_upstream(self, upstream: Option<&UpstreamName>) -> Named {
        let Some(upstream) = upstream else { return self };
        Named(Labels::from_sorted(self.0.iter().chain([(UPSTREAM, upstream.as_str())])))
    }

    /// Adds the other names of the model. Call it after [`Named::at_upstream`].
    #[must_use]
    pub fn with_other_names(self, other_names: &OtherNames) -> Named {
        if other_names.is_empty() {
            return self;
        }
        let names: Vec<&str> = other_names.iter().map(ModelName::as_str).collect();
        let text = names.join(NAME_SEPARATOR);
        Named(Labels::from_sorted(self.0.iter().chain([(OTHER_NAMES, text.as_str())])))
    }

    /// The other names of the model. A reservation keeps them only if one of its limits is keyed by the model.
    pub fn other_names(&self) -> impl Iterator<Item = &str> + Clone {
        self.0.get(OTHER_NAMES).into_iter().flat_map(|text| text.split(NAME_SEPARATOR))
    }

    /// Set if the reservation counts only against the limits of this upstream.
    #[inline]
    pub fn upstream(&self) -> Option<&str> {
        if self.0.is_empty() { None } else { self.0.get(UPSTREAM) }
    }

    /// The model.
    pub fn model(&self) -> Option<&str> {
        self.0.get(MODEL)
    }

    /// The region.
    pub fn region(&self) -> Option<&str> {
        self.0.get(REGION)
    }
}

/// The rows of one log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rows {
    /// In the order of their numbers.
    pub rows: Vec<Row>,
    /// The legs of all rows.
    pub legs: Vec<RowLeg>,
    /// The refund commands that made rows, by the number of the row. They are not part of [`Row`], because the client
    /// crate exposes that type, so it cannot get a new field.
    pub reversals: BTreeMap<u64, reversal::Reverse>,
}

impl Rows {
    /// The act that has made this row, if the row takes back a booking.
    pub fn reversal(&self, row: &Row) -> Option<&reversal::Reverse> {
        self.reversals.get(&row.number)
    }
}

/// One row of the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// From 1, without gaps.
    pub number: u64,
    /// The revision of its command; for timer work, of the last command before it.
    pub revision: u64,
    /// What it is about.
    pub content: Content,
    /// What it changes of the tenant's usage.
    pub change: Change,
    /// Its part of [`Rows::legs`].
    pub legs: Range<usize>,
    /// What the sender of its command knows.
    pub details: Details,
}

/// What a row is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// The first row of a cluster.
    Beginning {
        /// The active generation; 0: there never was a plan, so nothing was used before.
        generation: u64,
    },
    /// A reservation has ended, or its estimate was corrected.
    Ended(Arc<Receipt>),
    /// Usage without a receipt, or refusals.
    Booking(Box<Booking>),
    /// An event.
    Event(Arc<Event>),
    /// An account of a total was archived.
    Statement(Arc<Statement>),
}

/// A difference of amounts. No unit is in both parts, and none is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// What is added.
    pub used: Amounts,
    /// What is taken back.
    pub returned: Amounts,
}

impl Change {
    /// The change by the amount that `of` gives for each unit. Slots are never used up.
    #[inline]
    pub(crate) fn from_fn(of: impl Fn(Unit) -> i128) -> Change {
        let mut change = Change::default();
        for unit in [Unit::Requests, Unit::Tokens, Unit::Micros] {
            let amount = of(unit);
            let part = if amount < 0 { &mut change.returned } else { &mut change.used };
            part.set(unit, (amount != 0).then(|| crate::unit::saturate(amount.unsigned_abs())));
        }
        change
    }
}

/// What a row changes on one account of a total.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowLeg {
    /// The account's lineage.
    pub lineage: Arc<LineageId>,
    /// Its unit.
    pub unit: Unit,
    /// Start of its epoch, ms.
    pub epoch_start_ms: u64,
    /// Its generation.
    pub generation: u64,
    /// The change of `spent` less `corrected`.
    pub change: i128,
    /// `spent` less `corrected` after the row, modulo 2^64. So the first row of an account also tells what was used before it.
    pub balance: u64,
    /// What the row's shard had taken from the account.
    pub to_shard: u64,
    /// What has come back from that shard.
    pub from_shard: u64,
    /// What a correction has not returned, since an operator had removed that usage already. `None`: the row corrects nothing
    /// downward, or is older than rules version 17.
    pub withheld: Option<u64>,
}

/// The content of a row that has no receipt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Booking {
    /// What happened.
    pub kind: BookingKind,
    /// The id of the dispute, adjustment, run or shard.
    pub id: Option<ReservationId>,
    /// Who it happened to.
    pub who: Who,
    /// The gateway that has sent it, or the holder of the shard.
    pub gateway: Option<GatewayName>,
    /// The generation that it was admitted under.
    pub generation: u64,
}

/// The subject of a [`Booking`], as far as it is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Who {
    /// Who pays.
    pub tenant: Option<TenantId>,
    /// The user.
    pub user: Option<UserId>,
    /// The labels, with those of the tenant.
    pub labels: Labels,
    /// The plan's route.
    pub route: Option<RouteName>,
    /// The model that the request names.
    pub model: Option<ModelName>,
    /// The region.
    pub region: Option<RegionName>,
}

/// What a [`Booking`] is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BookingKind {
    /// This operator has changed what a booking costs: by confirming disputed usage, or by a [reversal](Rows::reversal).
    Confirmation(ActorName),
    /// This operator has charged or corrected this limit.
    Adjustment(ActorName, LimitId),
    /// A request that ran without the ledger.
    Run {
        /// The shard that has admitted it; `None`: an `open` route let it pass.
        shard: Option<ShardId>,
        /// As in [`Run`].
        started_at_ms: u64,
        /// As in [`Run`].
        ended_at_ms: u64,
    },
    /// What a shard has used besides its runs.
    Shard,
    /// Requests that a gateway has refused.
    Refusals {
        /// The limit that has refused them.
        limit: Option<LimitId>,
        /// Why; `None`: the model has no price.
        reason: Option<Reason>,
        /// How many.
        requests: u64,
    },
}

/// See [`crate::Command::AddRuns`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddRuns {
    /// The gateway.
    pub gateway: GatewayName,
    /// Identifies the gateway process in which the runs ended.
    pub boot_epoch: u64,
    /// In the order of their sequence numbers.
    pub runs: Vec<Run>,
}

/// A request that ran without the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// Its number among the runs of the boot epoch, from 1.
    pub sequence: u64,
    /// The id that its caller was given.
    pub id: ReservationId,
    /// The shard that has admitted it; `None`: an `open` route let it pass.
    pub shard: Option<ShardId>,
    /// Who ran what. Its `amounts` are the usage, without defaults.
    pub request: Request,
    /// The labels of the caller and of its credential. A run does not keep them apart, so its request has none.
    pub labels: Labels,
    /// The ledger's time of its start as the gateway knew it, ms.
    pub started_at_ms: u64,
    /// The ledger's time of its end as the gateway knew it, ms.
    pub ended_at_ms: u64,
    /// What else the gateway knows.
    pub details: Details,
}

/// The last run that a gateway has sent of one boot epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRun {
    /// The gateway.
    pub gateway: GatewayName,
    /// The boot epoch.
    pub boot_epoch: u64,
    /// The number of the run.
    pub sequence: u64,
    /// Book time at which it came, ms.
    pub at_ms: u64,
}

/// What an account of a total has used, for comparing it with the rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Booked {
    /// As [`RowLeg::balance`].
    pub balance: u64,
    /// What shards that have ended have used of it.
    pub by_shards: i128,
}
