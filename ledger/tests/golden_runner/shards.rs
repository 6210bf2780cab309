//! Emergency shards in scripts:
//!
//! - `shard-key k1` and `shard-key k1 removed=yes`;
//! - `gateway g1 secret=s1 before=0`;
//! - `shard a gateway=g1 secret=s1 key=k1 tokens=10`, or `budget a limiter=old tokens=10 ttl=1h`;
//! - `close a secret=s1 tokens=3 unknown_tokens=2`, or `close a by=ops tokens=3`.

use std::collections::BTreeMap;

use holdfast_ledger::answer::Answer;
use holdfast_ledger::command::Command;
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::event::EventKind;
use holdfast_ledger::shard::{
    CloseShard, Fence, IssueShard, RegisterGateway, RunTwice, SetShardKey, ShardCloser, ShardEvent,
    ShardHolder, ShardKeyId, ShardRun, ShardStep, ShardSubject,
};
use holdfast_ledger::{Amounts, Shard, ShardId};

use super::script::Words;
use super::{show, time};

/// The ids of shards by their names in the script.
#[derive(Default)]
pub struct Ids(BTreeMap<String, ShardId>);

impl Ids {
    fn of(&mut self, words: &Words, now_ms: u64) -> ShardId {
        let time_ms = words.option("id_time").map_or(now_ms, |text| time::parse(text, now_ms));
        let random = self.0.len() as u128 + 1;
        *self.0.entry(words.plain[0].clone()).or_insert_with(|| ShardId::from_parts(time_ms, random))
    }
}

/// The command of a line, if it is one about shards.
pub fn command(words: &Words, ids: &mut Ids, now_ms: u64) -> Option<Command> {
    let actor = || words.option("by").unwrap_or("ops").parse().unwrap();
    Some(match words.verb.as_str() {
        "shard-key" => Command::SetShardKey(SetShardKey {
            id: key(&words.plain[0]),
            public: words.option("removed").is_none().then_some([words.plain[0].as_bytes()[1]; 32]),
            actor: actor(),
        }),
        "gateway" => Command::RegisterGateway(RegisterGateway {
            name: words.plain[0].parse().unwrap(),
            boot: SecretHash::of(words.option("secret").unwrap()),
            before: words.option("before").map_or(0, |before| before.parse().unwrap()),
        }),
        "shard" | "budget" => {
            let holder = match words.option("limiter") {
                Some(name) => ShardHolder::Limiter { name: name.parse().unwrap(), actor: actor() },
                None => ShardHolder::Gateway {
                    name: words.option("gateway").unwrap_or("g1").parse().unwrap(),
                    boot: SecretHash::of(words.option("secret").unwrap_or("s1")),
                },
            };
            let is_lent = words.option("limiter").is_none();
            Command::IssueShard(Box::new(IssueShard {
                id: ids.of(words, now_ms),
                holder,
                subject: ShardSubject {
                    tenant: words.option("tenant").unwrap_or("acme").parse().unwrap(),
                    route: words.option("route").unwrap_or("chat").parse().unwrap(),
                    model: words.option("model").map(|model| model.parse().unwrap()),
                    region: None,
                },
                other_names: Default::default(),
                amounts: words.amounts(),
                minimum: words.amounts_with("min_"),
                ttl_ms: words.option("ttl").map(time::duration),
                key: is_lent.then(|| key(words.option("key").unwrap_or("k1"))),
            }))
        }
        "close" => {
            let by = match words.option("by") {
                Some(_) => ShardCloser::Operator {
                    actor: actor(),
                    reason: words.option("reason").unwrap_or("asked").to_owned(),
                },
                None => ShardCloser::Gateway {
                    boot: SecretHash::of(words.option("secret").unwrap_or("s1")),
                    journal: words.option("journal").map(fence),
                },
            };
            let run = |key: &str| ShardRun { key: key.parse().unwrap(), request_digest: [7; 32] };
            Command::CloseShard(Box::new(CloseShard {
                id: ids.of(words, now_ms),
                by,
                spent: words.amounts(),
                unknown: words.amounts_with("unknown_"),
                runs: words.option("ran").into_iter().map(run).collect(),
            }))
        }
        _ => return None,
    })
}

fn key(name: &str) -> ShardKeyId {
    ShardKeyId([name.as_bytes()[1]; 8])
}

fn fence(text: &str) -> Fence {
    let parts: Vec<u64> = text.split('/').map(|part| part.parse().unwrap()).collect();
    Fence { term: parts[0], index: parts[1], position: parts[2] as u32 }
}

pub fn answer(answer: &Answer) -> Option<String> {
    Some(match answer {
        Answer::Gateway(row) => {
            format!("gateway {} boot epoch {}, fence {}", row.name, row.boot_epoch, row.fence)
        }
        Answer::Shard(row) => shard(row),
        Answer::ShardKey { changed } => if *changed { "shard key changed" } else { "no change" }.to_owned(),
        _ => return None,
    })
}

pub fn shard(row: &Shard) -> String {
    let Shard { state, holder, amounts, tier, fence, expires_at_ms, lost_at_ms, end, .. } = row;
    let mut text = format!(
        "{} {} to {}, {}, fence {fence}",
        state.as_str(),
        show::amounts(amounts),
        holder.name(),
        tier.as_str()
    );
    let Some(end) = end else {
        return text + &format!(", until {}, lost {}", time::show(*expires_at_ms), time::show(*lost_at_ms));
    };
    let usage = |word: &str, amounts: &Amounts| {
        if amounts.is_empty() { String::new() } else { format!(", {word} {}", show::amounts(amounts)) }
    };
    text += &usage("spent", &end.said.spent);
    text += &usage("unknown", &end.said.unknown);
    text += &usage("back", &end.back);
    if let Some(correction) = &end.correction {
        text += &usage("corrected to", &correction.spent);
        text += &usage("then back", &correction.back);
    }
    text + &format!(", ended {}", time::show(end.at_ms))
}

pub fn event(kind: &EventKind) -> Option<String> {
    Some(match kind {
        EventKind::GatewayRegistered { name, boot_epoch } => {
            format!("gateway registered {name}, boot epoch {boot_epoch}")
        }
        EventKind::Shard(event) => {
            let ShardEvent { step, holder, tenant, route, spent, unknown, actor, reason, .. } =
                event.as_ref();
            let step = match step {
                ShardStep::Issued => "issued",
                ShardStep::Closed => "closed",
                ShardStep::Lost => "lost",
                ShardStep::Corrected => "corrected",
            };
            let by = actor.as_ref().map_or(String::new(), |actor| format!(" by {actor}: {reason}"));
            let (spent, unknown) = (show::amounts(spent), show::amounts(unknown));
            format!("shard {step} of {holder} for {tenant} on {route}: {spent} spent, {unknown} unknown{by}")
        }
        EventKind::ShardRunTwice(twice) => {
            let RunTwice { gateway, tenant, key, .. } = twice.as_ref();
            format!("shard run twice by {gateway}: {key} of {tenant}")
        }
        EventKind::ShardKeySet { id, removed, actor } => {
            format!("shard key {id} {} by {actor}", if *removed { "removed" } else { "added" })
        }
        _ => return None,
    })
}
