//! `holdfast oidc check`: verifies a token as a gateway or a node would, and shows what each rule finds.

use std::io::Read;
use std::path::{Path, PathBuf};

use holdfast_gateway::GatewayConfig;
use holdfast_node::config::NodeConfig;
use holdfast_oidc::limits::TOKEN_BYTES_MAX;
use holdfast_oidc::{Explanation, Person, Verifier};
use holdfast_proto::spelling::Spelling;

use crate::failure::{Failure, Kind, Outcome};
use crate::output::{Rows, document};
use crate::service;
use crate::settings::Settings;

/// No directory, so the provider's keys are neither read from a copy nor saved.
const NO_DIRECTORY: &str = "/dev/null";

/// Subcommands of `oidc`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Read a token from standard input, and show who it is for, what each rule finds, and whether the token is accepted
    #[command(after_help = "Exit code 1: the token is refused.")]
    Check {
        /// The configuration of a gateway or a node, or a file with only the table `[oidc]`
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}

/// Runs the command. It asks the identity provider for its keys, and needs no cluster.
pub async fn run(settings: &Settings, Command::Check { config }: Command) -> Outcome {
    let verifier = load_verifier(&config)?;
    let token = read_token()?;
    let found = verifier.explain(&token).ok_or_else(|| {
        Failure::usage(format!("the input is not a JWT of at most {TOKEN_BYTES_MAX} bytes"))
            .advise("Pass an ID token on standard input: holdfast oidc check --config FILE < token.txt")
    })?;
    // `follow_keys` fetches the provider's keys, so it must run while `verify` waits for them.
    let verdict = tokio::select! {
        verdict = verifier.verify(&token) => verdict,
        () = verifier.clone().follow_keys() => unreachable!("it never ends"),
    };
    let person = verdict.as_deref().ok();
    let refusal = verdict.as_ref().err().map(ToString::to_string);
    let gives = person.map(|person| {
        serde_json::Map::from_iter(describe_rights(person).map(|(name, text)| (name.to_owned(), text.into())))
    });
    let document = document! { ..found, accepted: person.is_some(), refusal, gives };
    settings.output.show(&document, || text(&found, person))?;
    refusal.map_or(Ok(()), |why| Err(Failure::failed(format!("refused: {why}"))))
}

fn load_verifier(file: &Path) -> Outcome<std::sync::Arc<Verifier>> {
    let (oidc, lowers_user_names) = match service::reload_config::<GatewayConfig>(Some(file), Vec::new()) {
        Ok(gateway) => (gateway.oidc, gateway.access.lower_case_users),
        Err(failure) => {
            // If the file is valid for neither a gateway nor a node, report the shorter error. It is probably from the
            // right program.
            let shorter_error =
                |other| std::cmp::min_by_key(failure, other, |one: &Failure| one.problem.len());
            let node = service::reload_config::<NodeConfig>(Some(file), Vec::new()).map_err(shorter_error)?;
            (node.oidc, node.access.lower_case_users)
        }
    };
    let opened = Verifier::open_with(&oidc, Spelling::of(lowers_user_names), Path::new(NO_DIRECTORY));
    opened.map_err(|problem| Failure::new(Kind::Configuration, problem.to_string()))?.ok_or_else(|| {
        Failure::new(Kind::Configuration, format!("{} has no oidc.issuer", file.display()))
            .advise("See docs/guides/sign-in.md.")
    })
}

/// Takes the token also as people copy it: in quotes, after `Bearer`, in the answer of a token endpoint, or over several lines.
fn read_token() -> Outcome<String> {
    let mut bytes = Vec::new();
    let read = std::io::stdin().take(8 * TOKEN_BYTES_MAX as u64).read_to_end(&mut bytes);
    read.map_err(|error| Failure::failed(format!("cannot read standard input: {error}")))?;
    let text =
        holdfast_config::decode(bytes).map_err(|problem| Failure::usage(format!("the input {problem}")))?;
    let text: String = text.rsplit("\"id_token\"").next().unwrap_or_default().split_whitespace().collect();
    // A JWT begins with `eyJ`, the Base64 form of `{"`.
    let token = text[text.find("eyJ").unwrap_or(0)..].chars();
    Ok(token.take_while(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(*letter)).collect())
}

/// The rights that a token gives, by kind. An empty text means no right of this kind.
fn describe_rights(person: &Person) -> [(&'static str, String); 5] {
    let groups = person.leads.groups.iter().map(|(label, value)| format!("{label}={value}"));
    let leads: Vec<String> = person.leads.tenants.iter().map(ToString::to_string).chain(groups).collect();
    [
        ("user", person.user.to_string()),
        ("tenant", person.tenant.as_ref().map(ToString::to_string).unwrap_or_default()),
        ("labels", person.labels.to_string()),
        ("leads", leads.join(", ")),
        ("role", person.rights().as_str().to_owned()),
    ]
}

fn text(explanation: &Explanation, person: Option<&Person>) -> String {
    let mut facts = Rows::new(["token", if person.is_some() { "accepted" } else { "refused" }]);
    let token_facts = [
        ("for", explanation.who.clone()),
        ("issuer", explanation.issuer.clone()),
        ("audience", explanation.audience.join(", ")),
        ("claims", explanation.claims.join(", ")),
    ];
    for (name, value) in token_facts
        .into_iter()
        .chain(person.into_iter().flat_map(describe_rights))
        .filter(|(_, value)| !value.is_empty())
    {
        facts.add_fact(name, value);
    }
    let mut rules = Rows::new(["rule", "claim", "value", "found"]);
    for (index, rule) in explanation.rules.iter().enumerate() {
        rules.add([index.to_string(), rule.claim.clone(), rule.value.clone(), rule.found.clone()]);
    }
    format!("{}\n{}", facts.text(), rules.text())
}
