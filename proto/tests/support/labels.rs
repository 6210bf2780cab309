//! Random labels, and the commands and rows that came with them.

use std::sync::Arc;

use holdfast_ledger::command::SetKey;
use holdfast_ledger::credential::KeyOptions;
use holdfast_ledger::event::EventKind;
use holdfast_ledger::labels::{
    AmountVersion, LineageId, LiveValue, SetAmount, SetTenantLabels, TenantLabels,
};
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_ledger::{Command, Labels, OtherNames, Record, SentLabels};
use rand::RngExt;

use super::Random;

impl Random {
    fn label(&mut self, name: &str) -> Labels {
        Labels::new([(name, self.name::<holdfast_ledger::ids::UserId>().as_str())]).unwrap()
    }

    pub fn labels(&mut self) -> Labels {
        let names = &["run", "key", "cost-centre"][..self.0.random_range(0..4)];
        names.iter().fold(Labels::NONE, |labels, name| labels.joined(&self.label(name)))
    }

    pub fn other_names(&mut self) -> OtherNames {
        let count = self.0.random_range(0..4);
        let names: Vec<holdfast_ledger::ids::ModelName> = (0..count).map(|_| self.name()).collect();
        OtherNames::new(names.iter().map(|name| name.as_str())).unwrap()
    }

    pub fn sent_labels(&mut self) -> SentLabels {
        SentLabels { named: self.labels(), of_credential: self.labels() }
    }

    pub fn lineage_id(&mut self) -> Arc<LineageId> {
        Arc::new(LineageId::new(&self.lineage_key(), &self.labels()))
    }

    pub fn key_options(&mut self) -> KeyOptions {
        KeyOptions {
            forward_only: self.flip(),
            names_users: self.flip(),
            labels: self.labels(),
            makes_keys: self.flip().then(|| "task".to_owned()),
            parent: None,
        }
    }

    fn own_amount(&mut self) -> Override {
        let amount = self.maybe(Random::number);
        amount.map_or(Override::Unlimited, |amount| Override::Amount {
            amount,
            burst: self.maybe(Random::number),
        })
    }

    fn amount_version(&mut self) -> AmountVersion {
        let key = LineageKey { lane: Lane::Enforced, ..self.lineage_key() };
        AmountVersion {
            subject: Arc::new(LineageId::new(&key, &self.labels())),
            generation: self.number(),
            amount: self.maybe(Random::own_amount),
            set_at_ms: self.number(),
            actor: self.name(),
        }
    }

    pub fn labels_command(&mut self) -> Command {
        match self.0.random_range(0..4) {
            0 => {
                let amounts = self.maybe(|random| (random.name(), random.own_amount())).into_iter().collect();
                Command::SetKey(Box::new(SetKey {
                    set: self.set_credential(),
                    options: self.key_options(),
                    amounts,
                }))
            }
            1 => {
                let AmountVersion { subject, amount, actor, .. } = self.amount_version();
                Command::SetAmount(SetAmount { subject, amount, actor })
            }
            2 => {
                let unset = self.maybe(|_| "site".to_owned()).into_iter().collect();
                let set =
                    SetTenantLabels { tenant: self.name(), set: self.labels(), unset, actor: self.name() };
                Command::SetTenantLabels(Box::new(set))
            }
            _ => self
                .batched()
                .with_labels(self.sent_labels())
                .with_other_names(self.other_names())
                .sent_by(self.maybe(Random::sender).as_ref()),
        }
    }

    pub fn labels_event(&mut self) -> EventKind {
        if self.flip() {
            EventKind::AmountSet(Box::new(self.amount_version()))
        } else {
            EventKind::TenantLabelsSet {
                generation: self.number(),
                tenant: self.name(),
                labels: self.labels(),
                actor: self.name(),
            }
        }
    }

    pub fn labels_record(&mut self) -> Record {
        let (tenant, at_ms) = (self.name(), self.number());
        match self.0.random_range(0..3) {
            0 => Record::Amount(self.amount_version()),
            1 => Record::TenantLabels(TenantLabels {
                tenant,
                labels: self.labels(),
                set_at_ms: at_ms,
                actor: self.name(),
            }),
            _ => {
                let lane = self.one_of(&[Lane::Enforced, Lane::Shadow]);
                Record::Value(
                    self.0.random(),
                    LiveValue {
                        tenant,
                        label: self.label("run"),
                        lane,
                        used_ms: at_ms,
                        is_of_child: self.flip(),
                    },
                )
            }
        }
    }
}
