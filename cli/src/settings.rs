//! Settings of all commands. A flag overrides the environment, which overrides the settings file.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_client::ClientBuilder;
use holdfast_tls::{Certificates, Settings as TlsFiles};
use serde::Deserialize;

use crate::failure::{Failure, Outcome};
use crate::installation::Installation;
use crate::output::{Format, Output};
use crate::parse;

/// Default deadline of one call.
const DEADLINE_DEFAULT_MS: u64 = 5_000;

/// Options that every command takes.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Global {
    /// Client addresses of cluster nodes, HOST:PORT, separated by commas; one is enough
    #[arg(long, global = true, value_delimiter = ',', env = "HOLDFAST_ENDPOINTS", help_heading = "Common")]
    pub endpoints: Vec<String>,

    /// Whether `endpoints` come from the flag and not from the environment
    #[arg(skip)]
    pub endpoints_by_flag: bool,

    /// Output format [default: table]
    #[arg(long, short = 'w', global = true, value_enum, env = "HOLDFAST_WRITE_OUT", help_heading = "Common")]
    pub write_out: Option<Format>,

    /// The same as -w json
    #[arg(long, global = true, help_heading = "Common")]
    pub json: bool,

    /// Maximum time for one call, for example 500ms or 5s [default: 5s]
    #[arg(long, global = true, value_parser = parse::duration_ms, env = "HOLDFAST_DEADLINE",
          value_name = "DURATION", help_heading = "Common")]
    pub deadline: Option<u64>,

    /// Your credential. Better set HOLDFAST_TOKEN, since other users of this machine can read command lines
    #[arg(
        long,
        global = true,
        env = "HOLDFAST_TOKEN",
        hide_env_values = true,
        value_name = "SECRET",
        help_heading = "Common"
    )]
    pub token: Option<Token>,

    /// Certificate of the cluster's CA (PEM), to connect with TLS
    #[arg(long, global = true, env = "HOLDFAST_CACERT", value_name = "FILE", help_heading = "Common")]
    pub cacert: Option<PathBuf>,

    /// Your own certificate (PEM), which says who you are
    #[arg(long, global = true, env = "HOLDFAST_CERT", value_name = "FILE", help_heading = "Common")]
    pub cert: Option<PathBuf>,

    /// The key of your certificate (PEM) [default: the same path with .key at its end]
    #[arg(long, global = true, env = "HOLDFAST_CERT_KEY", value_name = "FILE", help_heading = "Common")]
    pub cert_key: Option<PathBuf>,

    /// File with defaults for these options [default: holdfast/settings.toml in your configuration folder]
    #[arg(long, global = true, env = "HOLDFAST_SETTINGS", value_name = "FILE", help_heading = "Common")]
    pub settings: Option<PathBuf>,
}

/// A credential. Its text stays out of logs and messages.
#[derive(Clone, Default, Deserialize)]
#[serde(transparent)]
pub struct Token(String);

impl Token {
    /// Gives a client the credential, if there is one.
    pub fn add_to_builder(token: Option<&Token>, builder: ClientBuilder) -> ClientBuilder {
        match Token::secret(token) {
            Some(token) => builder.token(token),
            None => builder,
        }
    }

    /// The text of the credential, if there is one. An empty variable counts as unset.
    pub fn secret(token: Option<&Token>) -> Option<&str> {
        token.map(|token| token.0.trim()).filter(|token| !token.is_empty())
    }
}

impl From<String> for Token {
    fn from(text: String) -> Self {
        Token(text)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl Global {
    /// Whether these options ask for JSON. The settings file may do so too.
    pub fn is_json(&self) -> bool {
        self.json || self.write_out == Some(Format::Json)
    }
}

/// Whether the raw arguments `args` call for JSON output. Used when the command line cannot be parsed, so there is no [`Global`].
pub fn is_json_wanted(args: impl Iterator<Item = String>) -> bool {
    let mut args = args.take_while(|arg| arg != "--");
    while let Some(arg) = args.next() {
        let format = match arg.as_str() {
            "--json" => return true,
            "-w" | "--write-out" => args.next(),
            other => {
                let value = other.strip_prefix("--write-out=").or_else(|| other.strip_prefix("-w"));
                value.map(|value| value.trim_start_matches('=').to_owned())
            }
        };
        if let Some(format) = format {
            return format == "json";
        }
    }
    if let Ok(format) = std::env::var("HOLDFAST_WRITE_OUT") {
        return format == "json";
    }
    let file = std::env::var_os("HOLDFAST_SETTINGS").map(PathBuf::from);
    load(file.as_deref()).is_ok_and(|file| file.write_out == Some(Format::Json))
}

/// The settings file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct SettingsFile {
    #[serde(default)]
    endpoints: Vec<String>,
    write_out: Option<Format>,
    deadline: Option<String>,
    token: Option<Token>,
    cacert: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
}

/// The active options, combined from flags, the environment and the settings file.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Client addresses, perhaps none.
    endpoints: Vec<String>,
    /// Whether the endpoints come from a flag or the environment, and not from the settings file.
    endpoints_given: bool,
    /// Whether the endpoints come from the flag.
    pub endpoints_by_flag: bool,
    /// Writes the results.
    pub output: Output,
    /// The deadline of one call.
    pub deadline: Duration,
    /// The credential for the cluster.
    pub token: Option<Token>,
    /// The files of certificates for calls. Empty: without TLS.
    tls_files: TlsFiles,
    /// Set if the cluster is the `holdfast up` of this machine: the URL of its gateway.
    pub own_gateway: Option<String>,
}

impl Settings {
    /// Combines flags and environment, which `global` already has, with the settings file.
    pub fn resolve(global: &Global) -> Outcome<Settings> {
        let file = load(global.settings.as_deref())?;
        let deadline_ms = resolve_deadline_ms(global, &file)?;
        let format = if global.json { Some(Format::Json) } else { global.write_out.or(file.write_out) };
        let endpoints = if global.endpoints.is_empty() { file.endpoints } else { global.endpoints.clone() };
        let endpoints: Vec<String> =
            endpoints.iter().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty()).collect();
        endpoints.iter().try_for_each(|endpoint| check_endpoint(endpoint))?;
        let tls_files = resolve_tls_files(
            global.cacert.clone().or(file.cacert),
            global.cert.clone().or(file.cert),
            global.cert_key.clone().or(file.key),
        )?;
        if let Some(endpoint) = endpoints.iter().find(|endpoint| endpoint.starts_with("https://"))
            && tls_files.is_empty()
        {
            return Err(Failure::usage(format!(
                "endpoint {endpoint:?} needs the certificate of the cluster's CA"
            ))
            .advise("Pass --cacert FILE or set HOLDFAST_CACERT."));
        }
        Ok(Settings {
            endpoints,
            endpoints_given: !global.endpoints.is_empty(),
            endpoints_by_flag: global.endpoints_by_flag,
            output: Output::new(format.unwrap_or_default()),
            deadline: Duration::from_millis(deadline_ms),
            token: global.token.clone().or(file.token),
            tls_files,
            own_gateway: None,
        })
    }

    /// Without any endpoint, uses the `holdfast up` (a node and a gateway in one process) that runs on this machine.
    pub fn or_installation(self) -> Settings {
        if !self.endpoints.is_empty() {
            return self;
        }
        let Some(installation) = Installation::find() else { return self };
        let given_token = self.token.filter(|given| Token::secret(Some(given)).is_some());
        let token = given_token.or(Some(installation.token));
        Settings {
            endpoints: vec![installation.endpoint],
            token,
            own_gateway: Some(installation.gateway),
            ..self
        }
    }

    /// The certificates for calls on the cluster. `None`: without TLS.
    pub fn certificates(&self) -> Outcome<Option<Certificates>> {
        if self.tls_files.is_empty() {
            return Ok(None);
        }
        Certificates::read(&self.tls_files).map(Some).map_err(|error| Failure::usage(error.to_string()))
    }

    /// The addresses from a flag or the environment. They override a server's own configuration.
    pub fn given_endpoints(&self) -> Option<&[String]> {
        self.endpoints_given.then_some(&self.endpoints)
    }

    /// The addresses to connect to, as URLs.
    pub fn endpoints(&self) -> Outcome<Vec<String>> {
        if self.endpoints.is_empty() {
            return Err(Failure::usage("no address of a cluster is given")
                .advise("Pass --endpoints HOST:PORT or set HOLDFAST_ENDPOINTS. If you use `holdfast up`, start it first. To try it out, `holdfast dev` starts a cluster here."));
        }
        Ok(self.endpoints.iter().map(|endpoint| url(endpoint)).collect())
    }
}

/// The deadline of one call. An unreadable value in the file is an error even if a flag overrides it.
fn resolve_deadline_ms(global: &Global, file: &SettingsFile) -> Outcome<u64> {
    let file_deadline = match &file.deadline {
        Some(text) => Some(
            parse::duration_ms(text)
                .map_err(|e| Failure::usage(format!("the deadline in the settings file: {e}")))?,
        ),
        None => None,
    };
    let deadline_ms = global.deadline.or(file_deadline).unwrap_or(DEADLINE_DEFAULT_MS);
    if deadline_ms == 0 {
        return Err(Failure::usage("the deadline is 0; give a longer one, for example --deadline 5s"));
    }
    Ok(deadline_ms)
}

/// Checks that the TLS files are complete. The key defaults to the path of `cert` with the extension `.key`.
/// In the result, an empty path means that the file is not given.
fn resolve_tls_files(ca: Option<PathBuf>, cert: Option<PathBuf>, key: Option<PathBuf>) -> Outcome<TlsFiles> {
    let key = key.or_else(|| Some(cert.as_ref()?.with_extension("key")));
    let tls_files = TlsFiles {
        ca: ca.unwrap_or_default(),
        cert: cert.unwrap_or_default(),
        key: key.unwrap_or_default(),
        ..TlsFiles::default()
    };
    // Each problem is a pair: the name of the setting, and a message.
    match tls_files.problems_of_caller().first() {
        None => Ok(tls_files),
        Some(("ca", _)) => Err(Failure::usage("your certificate is given, but not that of the cluster's CA")
            .advise("Pass --cacert FILE or set HOLDFAST_CACERT.")),
        Some(_) => Err(Failure::usage("the key of a certificate is given, but not the certificate")
            .advise("Pass --cert FILE or set HOLDFAST_CERT.")),
    }
}

fn url(endpoint: &str) -> String {
    if endpoint.contains("://") { endpoint.to_owned() } else { format!("http://{endpoint}") }
}

fn check_endpoint(endpoint: &str) -> Outcome {
    let wrong = |what: &str| {
        Failure::usage(format!("endpoint {endpoint:?} {what}"))
            .advise("An endpoint is HOST:PORT, for example 127.0.0.1:7401.")
    };
    let address = match endpoint.split_once("://") {
        Some(("http" | "https", rest)) => rest,
        Some((scheme, _)) => {
            return Err(wrong(&format!("has the scheme {scheme:?}; only http and https are supported")));
        }
        None => endpoint,
    };
    let (host, port) = address.rsplit_once(':').ok_or_else(|| wrong("has no port"))?;
    if host.is_empty() {
        return Err(wrong("has no host"));
    }
    match port.parse::<u16>() {
        Ok(port) if port > 0 => Ok(()),
        _ => Err(wrong("has no port from 1 to 65535 at its end")),
    }
}

/// Reads the named settings file, or else the default one. Only the default one may be missing.
fn load(named: Option<&Path>) -> Outcome<SettingsFile> {
    let path = match named {
        Some(path) => path.to_owned(),
        None => match configuration_folder().map(|folder| folder.join("settings.toml")) {
            Some(path) if path.exists() => path,
            _ => return Ok(SettingsFile::default()),
        },
    };
    let cannot =
        |why: String| Failure::usage(format!("cannot read the settings file {}: {why}", path.display()));
    let bytes = std::fs::read(&path).map_err(|e| cannot(e.to_string()))?;
    let text = holdfast_config::from_bytes(bytes).map_err(cannot)?;
    toml::from_str(&text).map_err(|e| {
        Failure::usage(format!(
            "the settings file {} is invalid:\n{}",
            path.display(),
            e.to_string().trim_end()
        ))
    })
}

/// This program's folder in the user's configuration folder.
pub fn configuration_folder() -> Option<PathBuf> {
    let folder = match std::env::var_os("XDG_CONFIG_HOME") {
        Some(folder) => PathBuf::from(folder),
        None => PathBuf::from(std::env::var_os("HOME")?).join(".config"),
    };
    Some(folder.join("holdfast"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn settings_file(text: &str) -> (tempfile::TempDir, Global) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("settings.toml");
        std::fs::write(&path, text).unwrap();
        (folder, Global { settings: Some(path), ..Global::default() })
    }

    #[test]
    fn a_flag_beats_the_file() {
        let (_folder, mut global) =
            settings_file("endpoints = [\"a:1\"]\nwrite_out = \"json\"\ndeadline = \"2s\"\n");
        let from_file = Settings::resolve(&global).unwrap();
        assert_eq!(from_file.endpoints().unwrap(), ["http://a:1"]);
        assert!(from_file.output.is_json());
        assert_eq!(from_file.deadline, Duration::from_secs(2));

        global.endpoints = vec!["b:2".into(), "http://c:3".into()];
        global.write_out = Some(Format::Table);
        global.deadline = Some(100);
        global.token = Some("hf_k_1".to_owned().into());
        assert!(!format!("{global:?}").contains("hf_k_1"), "{global:?}");
        let from_flags = Settings::resolve(&global).unwrap();
        assert_eq!(from_flags.endpoints().unwrap(), ["http://b:2", "http://c:3"]);
        assert!(!from_flags.output.is_json());
        assert_eq!(from_flags.deadline, Duration::from_millis(100));
    }

    #[test]
    fn the_format_is_found_in_a_wrong_command_line() {
        let wanted = |line: &str| is_json_wanted(line.split(' ').map(str::to_owned));
        for line in
            ["quota --json", "-w json quota", "quota -wjson", "quota -w=json", "quota --write-out=json x"]
        {
            assert!(wanted(line), "{line}");
        }
        for line in
            ["quota -w table", "quota --write-out table --global", "quota -w xml", "quota -w table -- --json"]
        {
            assert!(!wanted(line), "{line}");
        }
    }

    #[test]
    fn a_wrong_file_is_named() {
        let (_folder, global) = settings_file("endpoint = \"a:1\"\n");
        let failure = Settings::resolve(&global).unwrap_err();
        assert!(
            failure.problem.contains("settings.toml") && failure.problem.contains("endpoint"),
            "{failure}"
        );
    }

    #[test]
    fn the_key_lies_beside_its_certificate() {
        let (_folder, mut global) = settings_file("cacert = \"ca.pem\"\ncert = \"ada.pem\"\n");
        let resolved = Settings::resolve(&global).unwrap();
        assert_eq!(resolved.tls_files.key, PathBuf::from("ada.key"));
        global.cert_key = Some("other.key".into());
        assert_eq!(Settings::resolve(&global).unwrap().tls_files.key, PathBuf::from("other.key"));

        let (_empty, without) = settings_file("");
        let alone = Global { cert: Some("ada.pem".into()), ..without.clone() };
        assert!(Settings::resolve(&alone).unwrap_err().to_string().contains("--cacert"));
        let https = Global { endpoints: vec!["https://a:1".into()], ..without };
        assert!(Settings::resolve(&https).unwrap_err().to_string().contains("--cacert"));
    }

    #[test]
    fn wrong_endpoints_are_refused_by_name() {
        for endpoint in ["localhost", ":7401", "localhost:0", "localhost:70000", "ftp://a:1", "a:b"] {
            let failure = check_endpoint(endpoint).unwrap_err();
            assert!(failure.problem.contains(endpoint), "{failure}");
        }
    }
}
