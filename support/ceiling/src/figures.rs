//! Lists all ceilings of one process, and exports their use as metrics.

use std::fmt;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::Ceiling;

/// The ceilings of a node or a gateway. A tenant has the same share of each.
#[derive(Debug)]
pub struct Ceilings {
    share_percent: u64,
    all: Mutex<Vec<Ceiling>>,
}

/// The numbers of one ceiling at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Figure {
    /// Its name in docs/reference/limits.md.
    pub name: &'static str,
    /// What all tenants use together.
    pub used: u64,
    /// Its value.
    pub max: u64,
    /// How often it has refused. `None`: this is not counted.
    pub refusals: Option<u64>,
}

impl Ceilings {
    /// With a share of 100 percent, only the whole of each ceiling binds.
    pub fn new(share_percent: u64) -> Ceilings {
        Ceilings { share_percent, all: Mutex::default() }
    }

    /// Makes a ceiling. Each needs its own name.
    pub fn add(&self, name: &'static str, max: u64) -> Ceiling {
        let ceiling = Ceiling::new(name, max, self.share_percent);
        self.all.lock().push(ceiling.clone());
        ceiling
    }

    /// The present numbers of all.
    pub fn figures(&self) -> Vec<Figure> {
        self.all.lock().iter().map(Ceiling::figure).collect()
    }
}

impl Collector for Ceilings {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        encode(&self.figures(), &mut encoder)
    }
}

/// Writes the metrics `ceiling_used`, `ceiling_max` and `ceiling_refusals_total`.
///
/// # Errors
/// Those of the encoder.
pub fn encode(figures: &[Figure], encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let mut gauges = |name: &str, help: &str, value: fn(&Figure) -> u64| -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for figure in figures {
            let gauge = ConstGauge::new(i64::try_from(value(figure)).unwrap_or(i64::MAX));
            gauge.encode(family.encode_family(&[("ceiling", figure.name)])?)?;
        }
        Ok(())
    };
    gauges("ceiling_used", "What all tenants use of a ceiling", |figure| figure.used)?;
    gauges("ceiling_max", "The value of a ceiling", |figure| figure.max)?;
    let help = "Refusals because a ceiling was full, or a tenant had its share of it";
    let mut family = encoder.encode_descriptor("ceiling_refusals", help, None, MetricType::Counter)?;
    for figure in figures {
        if let Some(refusals) = figure.refusals {
            ConstCounter::new(refusals).encode(family.encode_family(&[("ceiling", figure.name)])?)?;
        }
    }
    Ok(())
}
