//! Flags for S3-compatible stores, shared by every command that accepts `s3://` locations.

use std::error::Error;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, ValueEnum};
use etcdha_clients::s3::{
    AccessError, ProxySettings, S3Access, S3Credentials, S3Error, S3Settings,
};
use etcdha_host::operator_file::{self, SecretFileError};
use etcdha_model::{BackupSpec, SnapshotLocation, StoreSpec, shell_word};
use zeroize::Zeroizing;

use super::backups::{declared_cluster, split_node};
use crate::cli::error::CliError;
use crate::cli::etcdctl::variable;
use crate::cli::session::Session;

/// The timeout for a response from a store.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How an S3-compatible store is reached. Credentials come from AWS_ACCESS_KEY_ID and
/// AWS_SECRET_ACCESS_KEY or from a file, since arguments show in process lists.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "S3 store")]
pub(super) struct StoreArgs {
    /// Server, such as https://minio:9000 [default: $AWS_ENDPOINT_URL, else Amazon's]
    #[arg(long, value_name = "URL")]
    pub(super) s3_endpoint: Option<String>,

    /// Region [default: $AWS_REGION, else us-east-1]
    #[arg(long, value_name = "REGION")]
    pub(super) s3_region: Option<String>,

    /// Where the bucket is named: path or host [default: host for Amazon, path for others]
    #[arg(long, value_enum, value_name = "STYLE", hide_possible_values = true)]
    pub(super) s3_style: Option<AddressingStyle>,

    /// CA certificates to verify the server with (PEM) [default: the system's]
    #[arg(long, value_name = "FILE")]
    pub(super) s3_ca: Option<PathBuf>,

    /// File with the credentials, as the AWS command line keeps them; mode 0600 [default:
    /// $AWS_ACCESS_KEY_ID, $AWS_SECRET_ACCESS_KEY and, if set, $AWS_SESSION_TOKEN; else
    /// backup.store of the cluster file; else ~/.aws/credentials]
    #[arg(long, value_name = "FILE")]
    pub(super) s3_credentials: Option<PathBuf>,
}

/// Where the bucket name goes in the URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum AddressingStyle {
    Path,
    Host,
}

/// Parses a location that is written to, listed or pruned. A path is made absolute, because plan
/// steps resolve paths from a node's root.
pub(super) fn location_parser() -> impl TypedValueParser<Value = SnapshotLocation> {
    OsStringValueParser::new().try_map(|text: OsString| parse_location(&text))
}

/// Like [`location_parser`], but `NODE:/PATH` is accepted too.
pub(super) fn listed_location_parser() -> impl TypedValueParser<Value = SnapshotLocation> {
    OsStringValueParser::new().try_map(|text: OsString| match split_node(text.as_ref()) {
        Some((_, path)) if !path.as_os_str().as_encoded_bytes().starts_with(b"//") => {
            Ok(SnapshotLocation::Path(text.into()))
        }
        _ => parse_location(&text),
    })
}

fn parse_location(text: &OsStr) -> Result<SnapshotLocation, Box<dyn Error + Send + Sync>> {
    Ok(match SnapshotLocation::parse_destination(text)? {
        SnapshotLocation::Path(path) => SnapshotLocation::Path(std::path::absolute(path)?),
        object @ SnapshotLocation::Object(_) => object,
    })
}

/// Parses a location that this process opens itself, and that is shown as it was typed.
pub(in crate::cli) fn read_location_parser() -> impl TypedValueParser<Value = SnapshotLocation> {
    OsStringValueParser::new().try_map(|text: OsString| SnapshotLocation::parse(&text))
}

impl StoreArgs {
    /// Adds what `backup.store` says, if one of the locations is in a bucket that the cluster file
    /// declares.
    pub(super) fn completed<'a>(
        &self,
        session: &Session,
        places: impl IntoIterator<Item = &'a SnapshotLocation>,
    ) -> Self {
        let bucket_of = |location: &SnapshotLocation| match location {
            SnapshotLocation::Object(object) => Some(object.bucket.clone()),
            SnapshotLocation::Path(_) => None,
        };
        let buckets = Vec::from_iter(places.into_iter().filter_map(bucket_of));
        if buckets.is_empty() {
            return self.clone();
        }
        let backup = declared_cluster(session).and_then(|spec| spec.backup);
        let is_declared = |backup: &BackupSpec| {
            let mut declared = backup.locations().filter_map(bucket_of);
            declared.any(|bucket| buckets.contains(&bucket))
        };
        match backup.filter(is_declared) {
            Some(backup) => self.with_declared(&backup.store),
            None => self.clone(),
        }
    }

    /// Adds the declared settings where neither a flag nor a variable has one. They are not used at all
    /// for another server.
    pub(super) fn with_declared(&self, declared: &StoreSpec) -> Self {
        let trimmed = |url: &String| url.trim_end_matches('/').to_owned();
        let named = self.endpoint().as_ref().map(trimmed);
        let is_same_server = named == declared.endpoint.as_ref().map(trimmed);
        if named.is_some() && !is_same_server {
            return self.clone();
        }
        // Variables that name no server are Amazon's, and would not be accepted by another one.
        let has_own_credentials = is_same_server
            && (variable("AWS_ACCESS_KEY_ID").is_some() || variable("AWS_PROFILE").is_some());
        // A colleague's machine may lack these files.
        let existing = |path: &Option<PathBuf>| path.clone().filter(|path| path.exists());
        let credentials = existing(&declared.credentials).filter(|_| !has_own_credentials);
        let style = declared.style.map(|style| match style {
            etcdha_model::AddressingStyle::Path => AddressingStyle::Path,
            etcdha_model::AddressingStyle::Host => AddressingStyle::Host,
        });
        let region = self.region().filter(|_| is_same_server);
        Self {
            s3_endpoint: self.endpoint().or(declared.endpoint.clone()),
            s3_region: self
                .s3_region
                .clone()
                .or(region)
                .or(declared.region.clone()),
            s3_style: self.s3_style.or(style),
            s3_ca: self.s3_ca.clone().or(existing(&declared.ca)),
            s3_credentials: self.s3_credentials.clone().or(credentials),
        }
    }

    /// Returns the S3 connection settings, if one of the locations is in a store.
    ///
    /// # Errors
    /// No credentials, or files and settings that can't be used. Exit 2.
    pub(super) fn access<'a>(
        &self,
        places: impl IntoIterator<Item = &'a SnapshotLocation>,
    ) -> Result<Option<S3Access>, CliError> {
        let mut places = places.into_iter();
        if !places.any(|location| matches!(location, SnapshotLocation::Object(_))) {
            return Ok(None);
        }
        let settings = S3Settings {
            endpoint: self.endpoint(),
            region: self.region(),
            virtual_hosts: self.s3_style.map(|style| style == AddressingStyle::Host),
            ca: self.s3_ca.clone(),
            credentials: self.credentials()?,
            proxy: proxy_settings(),
            timeout: TIMEOUT,
        };
        settings.access().map(Some).map_err(|error| match &error {
            AccessError::NoCredentials => CliError::usage(error.to_string())
                .detail("etcdha does not use instance roles, web identities or single sign-on")
                .fix(
                    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or name a \
                     file: --s3-credentials FILE",
                ),
            AccessError::Endpoint { .. } => CliError::usage(error.to_string())
                .fix("name the server: --s3-endpoint https://HOST:PORT"),
            AccessError::NoRoots(_) => CliError::usage(error.to_string())
                .fix("name the CA that signed the store's certificate: --s3-ca FILE"),
            AccessError::File(_) => CliError::from(error),
        })
    }

    /// Returns the settings for a job, which won't have this shell's variables.
    pub(super) fn settings(&self) -> StoreSpec {
        StoreSpec {
            endpoint: self.endpoint(),
            region: self.region(),
            style: self.s3_style.map(|style| match style {
                AddressingStyle::Path => etcdha_model::AddressingStyle::Path,
                AddressingStyle::Host => etcdha_model::AddressingStyle::Host,
            }),
            ca: self.s3_ca.clone(),
            credentials: self.s3_credentials.clone(),
        }
    }

    /// Returns the endpoint from the flag or the environment.
    pub(super) fn endpoint(&self) -> Option<String> {
        let named = self.s3_endpoint.clone();
        named.or_else(|| variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL")))
    }

    /// Returns the region from the flag or the environment.
    pub(super) fn region(&self) -> Option<String> {
        let named = self.s3_region.clone();
        named.or_else(|| variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")))
    }

    fn credentials(&self) -> Result<Option<S3Credentials>, CliError> {
        if let Some(path) = &self.s3_credentials {
            let text = operator_file::read_secret(path).map_err(secret_file_error)?;
            return S3Credentials::parse(&text).map(Some).map_err(|error| {
                CliError::usage(format!("{}: {error}", path.display()))
                    .expected("[default] with aws_access_key_id and aws_secret_access_key")
            });
        }
        let variable = |name: &str| {
            let value = std::env::var(name).ok().filter(|value| !value.is_empty());
            value.map(Zeroizing::new)
        };
        let pair = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));
        let Some((key_id, secret)) = pair else {
            return profile_credentials();
        };
        Ok(Some(S3Credentials {
            key_id,
            secret,
            session_token: variable("AWS_SESSION_TOKEN"),
        }))
    }
}

/// Reads the profile that `AWS_PROFILE` names, or else the default one, from the AWS command line's own
/// file.
fn profile_credentials() -> Result<Option<S3Credentials>, CliError> {
    let named = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from);
    let usual = variable("HOME").map(|home| Path::new(&home).join(".aws/credentials"));
    let Some(profile) = variable("AWS_PROFILE") else {
        let path = named.or(usual).filter(|path| path.exists());
        let text = path.as_deref().map(operator_file::read_secret).transpose();
        let text = text.map_err(secret_file_error)?;
        return Ok(text.and_then(|text| S3Credentials::parse(&text).ok()));
    };
    let unusable = |why: String| {
        CliError::usage(format!("AWS_PROFILE is {profile}, but {why}"))
            .expected("a profile with aws_access_key_id and aws_secret_access_key")
            .fix(
                "for a profile with a role or single sign-on, set the variables that this prints: \
                 aws configure export-credentials --format env",
            )
    };
    let Some(path) = named.or(usual) else {
        return Err(unusable(
            "neither HOME nor AWS_SHARED_CREDENTIALS_FILE is set".to_owned(),
        ));
    };
    if matches!(path.try_exists(), Ok(false)) {
        return Err(unusable(format!("{} does not exist", path.display())));
    }
    let text = operator_file::read_secret(&path).map_err(secret_file_error)?;
    let credentials = S3Credentials::parse_profile(&text, &profile);
    credentials
        .map(Some)
        .map_err(|error| unusable(format!("{} can't be used: {error}", path.display())))
}

fn proxy_settings() -> ProxySettings {
    let https_proxy = variable("HTTPS_PROXY").or_else(|| variable("https_proxy"));
    let no_proxy = variable("NO_PROXY").or_else(|| variable("no_proxy"));
    ProxySettings {
        https_proxy: https_proxy.map(Zeroizing::new),
        no_proxy: no_proxy.unwrap_or_default(),
    }
}

/// Converts an error from reading a secret file.
pub(super) fn secret_file_error(error: SecretFileError) -> CliError {
    match error {
        SecretFileError::TooPermissive { path, mode } => {
            CliError::usage(format!("{} can be read by others", path.display()))
                .found(format!("mode {mode:04o}"))
                .expected("mode 0600: it is a secret")
                .fix(format!("chmod 600 {}", shell_word(&path)))
        }
        SecretFileError::File(error) => CliError::from(error),
    }
}

/// Converts an S3 error, adding a likely fix.
pub(super) fn store_error(error: &S3Error) -> CliError {
    if let Some(region) = error.region() {
        let fix = format!(
            "the bucket is in another region: --s3-region {region}, and that region's --s3-endpoint if one is named"
        );
        return CliError::failed(error.to_string()).cause(error).fix(fix);
    }
    let fix = match (error.code(), error.status()) {
        (Some("ExpiredToken" | "TokenRefreshRequired"), _) => {
            "get new credentials: AWS_SESSION_TOKEN, with the key id and the secret that came with it"
        }
        (Some("InvalidToken"), _) => {
            "set AWS_SESSION_TOKEN to the one that came with this key id and secret, or unset it"
        }
        (Some("NoSuchBucket"), _) => "make the bucket, or correct its name and --s3-region",
        (Some("InvalidObjectState"), _) => {
            "the store has moved it to an archive; have it brought back, or name another snapshot"
        }
        (Some("RequestTimeTooSkewed"), _) => "synchronise this host's clock",
        (_, Some(401 | 403)) => {
            "check the credentials, and what they are allowed for this bucket: list, get, put, delete"
        }
        (_, Some(301 | 307 | 400)) => "check --s3-region, --s3-endpoint and --s3-style",
        (None, None) if error.to_string().contains("HTTPS_PROXY") => {
            "check HTTPS_PROXY; for a store that is reached directly, add its name to NO_PROXY"
        }
        (None, None) => "check --s3-endpoint and --s3-ca, and whether the store runs",
        _ => "run it again; if it fails again, check the store's own log",
    };
    CliError::failed(error.to_string()).cause(error).fix(fix)
}
