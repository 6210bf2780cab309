//! Random values of emergency shards.

use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::event::EventKind;
use holdfast_ledger::record::{Leg, Record};
use holdfast_ledger::shard::{
    CloseShard, Fence, GatewayRow, IssueShard, RegisterGateway, RunTwice, SetShardKey, Shard, ShardCloser,
    ShardCorrection, ShardEnd, ShardEvent, ShardHolder, ShardKeyId, ShardKeyRow, ShardRun, ShardState,
    ShardStep, ShardSubject, ShardUsage, SlotReturn,
};
use holdfast_ledger::{Command, ShardId};
use rand::RngExt;

use super::{Random, TIERS};

impl Random {
    pub fn fence(&mut self) -> Fence {
        Fence { term: self.number(), index: self.number(), position: self.0.random() }
    }

    fn shard_id(&mut self) -> ShardId {
        ShardId(self.id().0)
    }

    pub fn shard_subject(&mut self) -> ShardSubject {
        ShardSubject {
            tenant: self.name(),
            route: self.name(),
            model: self.maybe(Random::name),
            region: self.maybe(Random::name),
        }
    }

    fn shard_holder(&mut self) -> ShardHolder {
        if self.flip() {
            ShardHolder::Gateway { name: self.name(), boot: SecretHash(self.0.random()) }
        } else {
            ShardHolder::Limiter { name: self.name(), actor: self.name() }
        }
    }

    pub fn shard_command(&mut self) -> Command {
        match self.0.random_range(0..4) {
            0 => Command::RegisterGateway(RegisterGateway {
                name: self.name(),
                boot: SecretHash(self.0.random()),
                before: self.number(),
            }),
            1 => Command::IssueShard(Box::new(IssueShard {
                id: self.shard_id(),
                holder: self.shard_holder(),
                subject: self.shard_subject(),
                other_names: Default::default(),
                amounts: self.amounts(),
                minimum: self.amounts(),
                ttl_ms: self.maybe(Random::number),
                key: self.maybe(|random| ShardKeyId(random.0.random())),
            }))
            .with_other_names(self.other_names()),
            2 => Command::CloseShard(Box::new(CloseShard {
                id: self.shard_id(),
                by: if self.flip() {
                    ShardCloser::Gateway {
                        boot: SecretHash(self.0.random()),
                        journal: self.maybe(Random::fence),
                    }
                } else {
                    ShardCloser::Operator { actor: self.name(), reason: self.text() }
                },
                spent: self.amounts(),
                unknown: self.amounts(),
                runs: self.list(3, |random| ShardRun { key: random.name(), request_digest: random.digest() }),
            })),
            _ => Command::SetShardKey(SetShardKey {
                id: ShardKeyId(self.0.random()),
                public: self.maybe(|random| random.0.random()),
                actor: self.name(),
            }),
        }
    }

    pub fn shard(&mut self) -> Shard {
        let without_timer = if self.flip() { SlotReturn::Done } else { SlotReturn::AtEnd };
        Shard {
            slot_return: self.maybe(Self::number).map_or(without_timer, SlotReturn::At),
            other_names: self.other_names(),
            id: self.shard_id(),
            holder: self.shard_holder(),
            subject: self.shard_subject(),
            route: self.name(),
            state: self.one_of(&[ShardState::Issued, ShardState::Closed, ShardState::Lost]),
            amounts: self.amounts(),
            legs: self
                .list(4, |random| Leg {
                    lineage: random.0.random(),
                    account: random.0.random(),
                    amount: random.number(),
                })
                .into(),
            generation: self.number(),
            epoch_start_ms: self.number(),
            tier: self.one_of(&TIERS),
            boot_epoch: self.number(),
            registration: self.fence(),
            fence: self.fence(),
            issued_at_ms: self.number(),
            expires_at_ms: self.number(),
            lost_at_ms: self.number(),
            key: self.maybe(|random| ShardKeyId(random.0.random())),
            end: self.maybe(|random| Box::new(random.shard_end())),
            in_runs: self.amounts(),
        }
    }

    fn shard_end(&mut self) -> ShardEnd {
        ShardEnd {
            at_ms: self.number(),
            revision: self.number(),
            forget_at_ms: self.number(),
            said: ShardUsage { spent: self.amounts(), unknown: self.amounts(), runs_digest: self.wide() },
            actor: self.maybe(Random::name),
            back: self.amounts(),
            correction: self.maybe(|random| ShardCorrection {
                at_ms: random.number(),
                spent: random.amounts(),
                back: random.amounts(),
                actor: random.name(),
            }),
        }
    }

    pub fn shard_record(&mut self, slot: u32) -> Record {
        match self.0.random_range(0..3) {
            0 => Record::Gateway(GatewayRow {
                name: self.name(),
                boot: SecretHash(self.0.random()),
                boot_epoch: self.number(),
                fence: self.fence(),
                registered_at_ms: self.number(),
                forget_at_ms: self.number(),
            }),
            1 => Record::ShardKey(ShardKeyRow {
                id: ShardKeyId(self.0.random()),
                public: self.0.random(),
                added_at_ms: self.number(),
                actor: self.name(),
            }),
            _ => Record::Shard(slot, Box::new(self.shard())),
        }
    }

    pub fn shard_event(&mut self) -> EventKind {
        match self.0.random_range(0..4) {
            0 => EventKind::GatewayRegistered { name: self.name(), boot_epoch: self.number() },
            1 => EventKind::Shard(Box::new(ShardEvent {
                step: self.one_of(&[ShardStep::Issued, ShardStep::Closed, ShardStep::Lost]),
                id: self.shard_id(),
                holder: self.name(),
                tenant: self.name(),
                route: self.name(),
                spent: self.amounts(),
                unknown: self.amounts(),
                actor: self.maybe(Random::name),
                reason: self.text(),
            })),
            2 => EventKind::ShardRunTwice(Box::new(RunTwice {
                shard: self.shard_id(),
                gateway: self.name(),
                tenant: self.name(),
                key: self.name(),
                reservation: self.id(),
            })),
            _ => EventKind::ShardKeySet {
                id: ShardKeyId(self.0.random()),
                removed: self.flip(),
                actor: self.name(),
            },
        }
    }
}
