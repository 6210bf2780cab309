//! The command `RegisterGateway`. A gateway process must register before it gets emergency shards. After the
//! registration, earlier processes of the same gateway get no more shards.
//!
//! `boot` identifies one process of a gateway. `before` is the latest boot epoch that the sender knows.

use crate::answer::{Answer, Refusal};
use crate::book::Book;
use crate::event::EventKind;
use crate::limits::{GATEWAY_KEPT_MS, GATEWAYS_MAX};
use crate::shard::{GatewayRow, RegisterGateway};

impl Book {
    pub(super) fn apply_register_gateway(&mut self, register: &RegisterGateway) -> Result<Answer, Refusal> {
        let RegisterGateway { name, boot, before } = register;
        match self.gateways.get(name) {
            Some(known) if known.boot == *boot => return Ok(Answer::Gateway(known.clone())),
            // The message is late: a newer process has registered meanwhile.
            Some(known) if known.boot_epoch != *before => {
                return Err(Refusal::Fenced { boot_epoch: known.boot_epoch });
            }
            None if self.gateways.len() >= GATEWAYS_MAX => {
                return Err(Refusal::Overloaded { ceiling: "gateways" });
            }
            _ => {}
        }
        let row = GatewayRow {
            name: name.clone(),
            boot: *boot,
            boot_epoch: self.header.revision,
            fence: self.fence(),
            registered_at_ms: self.header.clock_ms,
            forget_at_ms: self.header.clock_ms.saturating_add(GATEWAY_KEPT_MS),
        };
        self.put_gateway(row.clone());
        self.push_event(EventKind::GatewayRegistered { name: name.clone(), boot_epoch: row.boot_epoch });
        Ok(Answer::Gateway(row))
    }
}
