//! How the command line finds a repository of backups, and what opens it.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;
use quorumail_backup::{
    BackupKey, BucketConfig, Endpoint, Limits, Location, Provider, Repository, RepositoryConfig,
    TemporaryCredentials,
};
use quorumail_config::repository as mounted;
use quorumail_core::secret_keys::{CA_KEY, strip_bom};
use quorumail_dev::state::StateError;
use quorumail_restore::{
    Place,
    location::{BadPlace, RepositoryUrl},
};

use crate::{Failure, backup_policy::PolicyRepository, connect::Target};

/// Longest file with a key or a credential that is read, in bytes.
const MAX_SECRET: u64 = 64 * 1024;
/// `quorumail dev` waits this long for its source before it exits.
const SOURCE_RETRY_SECONDS: u32 = 5;
/// Where the environment names the file with the key.
const KEY_FILE: &str = "QUORUMAIL_BACKUP_KEY_FILE";

/// What opens a repository. Credentials come from the environment or from files, never from arguments, which other
/// people on the machine can see.
#[derive(Debug, Clone, Args)]
pub(super) struct AccessArgs {
    /// File with the repository's encryption key: 32 random bytes (raw, base64 or hex), or a passphrase.
    #[arg(long, value_name = "FILE", env = KEY_FILE)]
    key_file: Option<PathBuf>,
    /// URL of the object store [default: for s3://, AWS_ENDPOINT_URL; else the provider's public cloud].
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Storage account of an az:// repository.
    #[arg(long, value_name = "NAME", env = "AZURE_STORAGE_ACCOUNT")]
    storage_account: Option<String>,
    /// ID, alias or ARN of the KMS key with which S3 encrypts new objects (SSE-KMS).
    #[arg(long, value_name = "KEY")]
    kms_key_id: Option<String>,
    /// S3 storage class of large packs: STANDARD, STANDARD_IA, ONEZONE_IA, INTELLIGENT_TIERING or GLACIER_IR.
    #[arg(long, value_name = "CLASS")]
    storage_class: Option<String>,
    /// Region of the bucket [default: us-east-1].
    #[arg(long, env = "AWS_REGION")]
    region: Option<String>,
    /// Use path-style bucket addressing, which most stores other than AWS require.
    #[arg(long)]
    path_style: bool,
    /// PEM file with the CA that signed the object store's certificate.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// File with the access key ID [default: AWS_ACCESS_KEY_ID].
    #[arg(long, value_name = "FILE")]
    access_key_file: Option<PathBuf>,
    /// File with the secret access key, the Azure account key or the Google service account key [default:
    /// AWS_SECRET_ACCESS_KEY, AZURE_STORAGE_KEY or the file GOOGLE_APPLICATION_CREDENTIALS].
    #[arg(long, value_name = "FILE")]
    secret_key_file: Option<PathBuf>,
    /// Use the workload identity of this pod instead of keys. For S3, assume the role AWS_ROLE_ARN with the token in
    /// AWS_WEB_IDENTITY_TOKEN_FILE.
    #[arg(long, visible_alias = "workload-identity", conflicts_with_all = ["access_key_file", "secret_key_file"])]
    web_identity: bool,
    /// Bandwidth limit in bytes per second, e.g. `20Mi`.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    rate: Option<u64>,
    /// Seconds to keep retrying a failed request.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    retry_for: u32,
}

/// A repository that is written to.
#[derive(Debug, Clone, Args)]
pub(super) struct ToArgs {
    /// The repository: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, gs://BUCKET/PREFIX or /DIRECTORY; created if
    /// it does not exist [default: that of the BackupPolicy].
    #[arg(long = "to", visible_alias = "from", value_name = "REPOSITORY", value_parser = repository_url)]
    place: Option<RepositoryUrl>,
    /// Use the repository, key and credentials of this BackupPolicy; optional if the namespace has only one. Other
    /// options and variables take precedence.
    #[arg(long, value_name = "NAME", conflicts_with = "place")]
    policy: Option<String>,
    #[command(flatten)]
    access: AccessArgs,
}

/// A repository that is read.
#[derive(Debug, Clone, Args)]
pub(super) struct FromArgs {
    /// The repository: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, gs://BUCKET/PREFIX or /DIRECTORY [default:
    /// that of the BackupPolicy].
    #[arg(long = "from", visible_alias = "to", value_name = "REPOSITORY", value_parser = repository_url)]
    place: Option<RepositoryUrl>,
    /// Use the repository, key and credentials of this BackupPolicy; optional if the namespace has only one. Other
    /// options and variables take precedence.
    #[arg(long, value_name = "NAME", conflicts_with = "place")]
    policy: Option<String>,
    #[command(flatten)]
    access: AccessArgs,
}

/// A repository that a command can do without.
#[derive(Debug, Clone, Args)]
pub(super) struct OptionalFromArgs {
    /// The repository: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, gs://BUCKET/PREFIX or /DIRECTORY.
    #[arg(long = "from", visible_alias = "to", value_name = "REPOSITORY", value_parser = repository_url, group = "repository")]
    place: Option<RepositoryUrl>,
    /// Use the repository, key and credentials of this BackupPolicy. Other options and variables take precedence.
    #[arg(long, value_name = "NAME", group = "repository")]
    policy: Option<String>,
    #[command(flatten)]
    access: AccessArgs,
}

/// A URL, or an absolute path. A relative one could be meant as a bucket.
pub(super) fn repository_url(text: &str) -> Result<RepositoryUrl, BadPlace> {
    if text.starts_with('/') { format!("file://{text}").parse() } else { text.parse() }
}

impl OptionalFromArgs {
    pub(super) async fn config(&self, target: &Target) -> Result<Option<RepositoryConfig>, Failure> {
        if self.place.is_none() && self.policy.is_none() {
            return Ok(None);
        }
        self.access.resolve(target, self.place.as_ref(), self.policy.as_deref(), "--from").await.map(Some)
    }
}

impl ToArgs {
    pub(super) async fn config(&self, target: &Target) -> Result<RepositoryConfig, Failure> {
        self.access.resolve(target, self.place.as_ref(), self.policy.as_deref(), "--to").await
    }

    /// Bytes a second; zero: no bound.
    pub(super) fn rate(&self) -> u64 {
        self.access.rate.unwrap_or(0)
    }
}

impl FromArgs {
    /// Whether it is the repository of a BackupPolicy.
    pub(super) fn is_of_policy(&self) -> bool {
        self.place.is_none()
    }

    /// Another repository, with the same key and credentials.
    pub(super) fn config_at(&self, place: &RepositoryUrl) -> Result<RepositoryConfig, Failure> {
        self.access.config(place)
    }

    pub(super) async fn config(&self, target: &Target) -> Result<RepositoryConfig, Failure> {
        self.access.resolve(target, self.place.as_ref(), self.policy.as_deref(), "--from").await
    }

    pub(super) async fn open(&self, target: &Target) -> Result<Repository, Failure> {
        Ok(Repository::open(self.config(target).await?).await?)
    }
}

impl AccessArgs {
    /// The repository at `place`, or else that of a BackupPolicy.
    async fn resolve(
        &self,
        target: &Target,
        place: Option<&RepositoryUrl>,
        policy: Option<&str>,
        option: &str,
    ) -> Result<RepositoryConfig, Failure> {
        match place {
            Some(place) => self.config(place),
            None => self.config_of(&Box::pin(PolicyRepository::find(target, policy, option)).await?).await,
        }
    }

    /// The policy supplies what no option or variable does.
    async fn config_of(&self, policy: &PolicyRepository) -> Result<RepositoryConfig, Failure> {
        let (spec, mut bucket) = (&policy.bucket, BucketConfig::default());
        let mut service = spec.service();
        let is_s3 = service.provider == Provider::S3;
        self.check_s3_options(is_s3)?;
        let of_environment = std::env::var("AWS_ENDPOINT_URL").ok().filter(|_| is_s3);
        if let (Provider::Azure, Some(account)) = (service.provider, &self.storage_account)
            && service.account.as_ref() != Some(account)
        {
            service = Endpoint::azure(account, None);
        }
        service.url = self.endpoint.clone().or(of_environment).unwrap_or(service.url);
        service.kms_key_id = self.kms_key_id.clone().or(service.kms_key_id);
        service.storage_class = self.storage_class.clone().or(service.storage_class);
        (bucket.service, bucket.name) = (service, spec.bucket.clone());
        bucket.prefix = spec.prefix.trim_end_matches('/').to_owned();
        bucket.region = self.region.as_ref().unwrap_or(&spec.region).clone();
        bucket.force_path_style = self.path_style || spec.force_path_style;
        bucket.ca_pem = match &self.ca_file {
            Some(file) => Some(read_secret(file)?),
            None => policy.ca_pem().await?,
        };
        let is_overridden = self.has_credentials(bucket.service.provider);
        let has_option =
            self.web_identity || self.access_key_file.is_some() || self.secret_key_file.is_some();
        if is_overridden && !has_option && !spec.web_identity {
            let names = credential_variables(bucket.service.provider).join(" or ");
            eprintln!("using the credentials in {names} instead of those of the BackupPolicy");
        }
        // The workload identity of a policy is that of its pods, so this process needs credentials of its own.
        let temporary = match spec.web_identity || is_overridden {
            true => self.add_credentials(&mut bucket)?,
            false => policy.add_credentials(&mut bucket).await?,
        };
        let key = match &self.key_file {
            Some(file) => read_key(file)?,
            None => policy.key().await?,
        };
        Ok(RepositoryConfig { location: bucket.into(), key, limits: self.limits(temporary) })
    }

    fn has_credentials(&self, provider: Provider) -> bool {
        let is_set = |name: &str| std::env::var(name).is_ok_and(|value| !value.trim().is_empty());
        self.web_identity
            || self.access_key_file.is_some()
            || self.secret_key_file.is_some()
            || credential_variables(provider).into_iter().any(is_set)
    }

    fn check_s3_options(&self, is_s3: bool) -> Result<(), Failure> {
        if !is_s3 && (self.kms_key_id.is_some() || self.storage_class.is_some()) {
            return Err(Failure::Usage("--kms-key-id and --storage-class apply only to s3://".to_owned()));
        }
        Ok(())
    }

    fn limits(&self, temporary_credentials: Option<TemporaryCredentials>) -> Limits {
        let retry_for = Duration::from_secs(self.retry_for.into());
        Limits { bytes_per_second: self.rate, retry_for, temporary_credentials, ..Limits::default() }
    }

    fn config(&self, url: &RepositoryUrl) -> Result<RepositoryConfig, Failure> {
        self.check_s3_options(url.provider == Provider::S3 && matches!(url.place, Place::S3 { .. }))?;
        let given = self.endpoint.clone();
        let mut service = match url.provider {
            Provider::Azure => {
                let missing =
                    || Failure::Usage("az:// needs --storage-account or AZURE_STORAGE_ACCOUNT".to_owned());
                Endpoint::azure(self.storage_account.as_deref().ok_or_else(missing)?, given)
            }
            Provider::Gcs => Endpoint::gcs(given),
            _ => match given.or_else(|| std::env::var("AWS_ENDPOINT_URL").ok()) {
                Some(url) => Endpoint::s3(&url),
                None => Endpoint::aws(self.region()),
            },
        };
        (service.kms_key_id, service.storage_class) = (self.kms_key_id.clone(), self.storage_class.clone());
        self.config_with(&url.place, service)
    }

    fn region(&self) -> &str {
        self.region.as_deref().unwrap_or(BucketConfig::DEFAULT_REGION)
    }

    /// `service` replaces the options that it covers.
    fn config_with(&self, place: &Place, service: Endpoint) -> Result<RepositoryConfig, Failure> {
        let key_file = self.key_file.as_deref().ok_or_else(|| {
            Failure::Usage(format!(
                "specify --key-file, or set {KEY_FILE}; `quorumail backup key new` generates a key"
            ))
        })?;
        let key = read_key(key_file)?;
        let (location, temporary_credentials) = match place {
            Place::Directory(path) => (Location::Directory(path.clone()), None),
            Place::S3 { bucket: name, prefix } => {
                let mut bucket = BucketConfig::default();
                (bucket.service, bucket.name, bucket.prefix) = (service, name.clone(), prefix.clone());
                (bucket.region, bucket.force_path_style) = (self.region().to_owned(), self.path_style);
                bucket.ca_pem = self.ca_file.as_deref().map(read_secret).transpose()?;
                let temporary = self.add_credentials(&mut bucket)?;
                (bucket.into(), temporary)
            }
        };
        Ok(RepositoryConfig { location, key, limits: self.limits(temporary_credentials) })
    }

    /// Sets the keys, and returns the credentials that are used besides them or in their place.
    fn add_credentials(&self, access: &mut BucketConfig) -> Result<Option<TemporaryCredentials>, Failure> {
        let provider = access.service.provider;
        if self.web_identity {
            let identity = TemporaryCredentials::own_identity_at(provider);
            return identity.map(Some).map_err(|error| Failure::Usage(error.to_string()));
        }
        if provider != Provider::S3 {
            let (secret_key, token) = key_or_token(provider, self.secret_key_file.as_deref())?;
            access.secret_key = secret_key;
            return Ok(token.map(TemporaryCredentials::SessionToken));
        }
        access.access_key =
            credential(self.access_key_file.as_deref(), "AWS_ACCESS_KEY_ID", "--access-key-file")?;
        access.secret_key =
            credential(self.secret_key_file.as_deref(), "AWS_SECRET_ACCESS_KEY", "--secret-key-file")?;
        // A token belongs to one access key: not to that of a file, if the environment has another.
        let is_for_another_key =
            std::env::var("AWS_ACCESS_KEY_ID").is_ok_and(|key| key.trim() != access.access_key);
        let token = std::env::var("AWS_SESSION_TOKEN").unwrap_or_default().trim().to_owned();
        let has_token = !token.is_empty() && !is_for_another_key;
        Ok(has_token.then_some(TemporaryCredentials::SessionToken(token)))
    }
}

/// Reads the files that an entry of a mailnode's `repository.yaml` names.
pub(super) fn mounted_config(entry: &mounted::Repository) -> Result<RepositoryConfig, Failure> {
    let s3 = entry.s3.clone().unwrap_or_default();
    let access = AccessArgs {
        key_file: Some(entry.key_file.clone()),
        endpoint: None,
        storage_account: None,
        kms_key_id: None,
        storage_class: None,
        region: Some(s3.region),
        path_style: s3.path_style,
        ca_file: s3.ca_file,
        access_key_file: s3.access_key_file,
        secret_key_file: s3.secret_key_file,
        web_identity: s3.web_identity,
        rate: None,
        retry_for: SOURCE_RETRY_SECONDS,
    };
    let bucket = Place::S3 { bucket: s3.bucket, prefix: s3.prefix };
    let mut config = access.config_with(
        &entry.directory.clone().map_or(bucket, Place::Directory),
        Endpoint::decode(&s3.endpoint),
    )?;
    if let Some(file) = &s3.session_token_file {
        let token = strip_bom(&String::from_utf8_lossy(&read_secret(file)?)).trim().to_owned();
        config.limits.temporary_credentials =
            (!token.is_empty()).then_some(TemporaryCredentials::SessionToken(token));
    }
    Ok(config)
}

/// The inverse of [`mounted_config`]: stores the secrets in the state directory of `quorumail dev`.
pub(super) fn dev_entry(dir: &Path, config: &RepositoryConfig) -> Result<mounted::Repository, StateError> {
    let write = |name: &str, content: &[u8]| quorumail_dev::archive::write_secret(dir, name, content);
    let mut entry = mounted::Repository::default();
    entry.key_file = write("key", &config.key.to_bytes())?;
    let s3 = match &config.location {
        Location::S3(s3) => s3,
        Location::Directory(path) => {
            entry.directory = Some(path.clone());
            return Ok(entry);
        }
    };
    let bucket = entry.s3.insert(mounted::S3::default());
    (bucket.endpoint, bucket.bucket) = (s3.endpoint.clone(), s3.bucket.clone());
    (bucket.prefix, bucket.region) = (s3.prefix.trim_matches('/').to_owned(), s3.region.clone());
    bucket.path_style = s3.force_path_style;
    bucket.access_key_file = Some(write("access-key", s3.access_key.as_bytes())?);
    bucket.secret_key_file = Some(write("secret-key", s3.secret_key.as_bytes())?);
    bucket.ca_file = s3.ca_pem.as_deref().map(|pem| write(CA_KEY, pem)).transpose()?;
    match &config.limits.temporary_credentials {
        Some(TemporaryCredentials::SessionToken(token)) => {
            bucket.session_token_file = Some(write("session-token", token.as_bytes())?);
        }
        other => bucket.web_identity = other.is_some(),
    }
    Ok(entry)
}

/// Reads a key.
pub(super) fn read_key(path: &Path) -> Result<BackupKey, Failure> {
    BackupKey::parse(&read_secret(path)?)
        .map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
}

/// A key that nobody has yet.
pub(super) fn random_key() -> BackupKey {
    let text = STANDARD.encode(rand::random::<[u8; 32]>());
    BackupKey::parse(text.as_bytes()).expect("the base64 of 32 bytes is a key")
}

/// Makes a key; into a file of its own that only its owner can read, or onto standard output.
pub(super) fn new_key(file: Option<&Path>) -> Result<(), Failure> {
    let text = random_key().to_text();
    let Some(path) = file else { return super::output::line(&text) };
    let made = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let write = |mut file: File| {
        writeln!(file, "{text}")?;
        file.sync_all()
    };
    made.and_then(write).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            Failure::Usage(format!("{} already exists; a key is never overwritten", path.display()))
        }
        _ => Failure::Failed(format!("failed to write {}: {error}", path.display())),
    })?;
    eprintln!(
        "store {} separately from the backups: they cannot be read without it, and it cannot be regenerated",
        path.display()
    );
    Ok(())
}

fn credential_variables(provider: Provider) -> [&'static str; 2] {
    match provider {
        Provider::S3 => ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
        Provider::Azure => ["AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN"],
        _ => ["GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_OAUTH_ACCESS_TOKEN"],
    }
}

/// For Azure and Google: the key in `file`, else a token from the environment, else its key.
fn key_or_token(provider: Provider, file: Option<&Path>) -> Result<(String, Option<String>), Failure> {
    let [key_name, token_name] = credential_variables(provider);
    let variable = |name: &str| {
        std::env::var(name)
            .ok()
            .map(|text| strip_bom(&text).trim().to_owned())
            .filter(|text| !text.is_empty())
    };
    match (file, variable(token_name), variable(key_name)) {
        (Some(file), ..) => Ok((read_text(file)?, None)),
        (None, Some(token), _) => Ok((String::new(), Some(token))),
        (None, None, Some(key)) if provider == Provider::Azure => Ok((key, None)),
        // Tools often accept the key itself in this variable; the error of reading it as a path would quote it.
        (None, None, Some(key)) if key.starts_with('{') => {
            Err(Failure::Usage(format!("{key_name} must be the path of a key file, not its content")))
        }
        (None, None, Some(path)) => Ok((read_text(Path::new(&path))?, None)),
        (None, None, None) => Err(Failure::Usage(format!(
            "set {key_name} or {token_name}, or use --secret-key-file: {} needs credentials",
            provider.scheme()
        ))),
    }
}

fn credential(file: Option<&Path>, variable: &str, flag: &str) -> Result<String, Failure> {
    if let Some(path) = file {
        return read_text(path);
    }
    let text = std::env::var(variable)
        .map_err(|_| Failure::Usage(format!("set {variable}, or use {flag}: s3:// needs credentials")))?;
    Ok(strip_bom(&text).trim().to_owned())
}

pub(super) fn read_text(path: &Path) -> Result<String, Failure> {
    let text = String::from_utf8(read_secret(path)?)
        .map_err(|_| Failure::Usage(format!("{} is not a text file", path.display())))?;
    Ok(strip_bom(&text).trim().to_owned())
}

fn read_secret(path: &Path) -> Result<Vec<u8>, Failure> {
    let failed = |error: io::Error| Failure::Usage(format!("failed to read {}: {error}", path.display()));
    let mut bytes = Vec::new();
    fs::File::open(path).and_then(|file| file.take(MAX_SECRET).read_to_end(&mut bytes)).map_err(failed)?;
    Ok(bytes)
}

/// Sizes as in resources: `500`, `20Mi`, `1Gi`.
fn size(text: &str) -> Result<u64, String> {
    let bad = || format!("{text:?} is not a valid size: use bytes, or 512Ki, 20Mi, 1Gi");
    let (number, unit) = match text {
        _ if text.ends_with("Ki") => (&text[..text.len() - 2], 1u64 << 10),
        _ if text.ends_with("Mi") => (&text[..text.len() - 2], 1 << 20),
        _ if text.ends_with("Gi") => (&text[..text.len() - 2], 1 << 30),
        _ => (text, 1),
    };
    let number: u64 = number.parse().map_err(|_| bad())?;
    number.checked_mul(unit).filter(|size| *size > 0).ok_or_else(bad)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_opens_and_is_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        new_key(Some(&path)).unwrap();
        let key = read_key(&path).unwrap();
        let mode = std::os::unix::fs::PermissionsExt::mode(&fs::metadata(&path).unwrap().permissions());
        assert_eq!(mode & 0o777, 0o600);
        let error = new_key(Some(&path)).unwrap_err();
        assert!(matches!(&error, Failure::Usage(text) if text.contains("never overwritten")), "{error}");
        assert_eq!(read_key(&path).unwrap().to_text(), key.to_text());
    }

    #[test]
    fn sizes_are_read_as_in_resources() {
        assert_eq!(size("512"), Ok(512));
        assert_eq!(size("20Mi"), Ok(20 << 20));
        for bad in ["", "0", "x", "-1", "1.5Mi", "99999999999Gi"] {
            assert!(size(bad).unwrap_err().contains("20Mi"), "{bad}");
        }
    }
}
