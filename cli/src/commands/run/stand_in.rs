//! `holdfast stand-in`: runs a mock provider. `holdfast dev` runs one behind its gateway.

use holdfast_stand_in::StandIn;

use crate::dev::StopSignal;
use crate::failure::{Failure, Outcome};
use crate::settings::Settings;

/// Options of `stand-in`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Address to listen on, HOST:PORT
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9000")]
    listen: String,
    /// Mock behaviour for all requests, with the same keys as in their metadata, such as {"stand_in_status": 529}
    #[arg(long, value_name = "JSON", default_value = "{}")]
    orders: String,
    /// Stop when standard input closes
    #[arg(long)]
    stop_with_stdin: bool,
}

/// Serves until it is stopped.
pub async fn run(_: &Settings, args: Args) -> Outcome {
    let orders: serde_json::Value = serde_json::from_str(&args.orders)
        .map_err(|e| Failure::usage(format!("--orders is not JSON: {e}")))?;
    let mut stop = StopSignal::listen(args.stop_with_stdin)?;
    let stand_in = StandIn::bind(&args.listen)
        .await
        .map_err(|e| Failure::failed(format!("cannot listen on {}: {e}", args.listen)))?;
    let stand_in = stand_in.with_orders(&orders).map_err(Failure::usage)?;
    eprintln!("holdfast stand-in: listening on {}", stand_in.address());
    stand_in.run(stop.wait()).await;
    Ok(())
}
