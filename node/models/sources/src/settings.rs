//! The environment variables of `huggingface_hub` and Ollama, with the precedence that those tools give them.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

/// The default for `HF_HUB_ETAG_TIMEOUT` and `HF_HUB_DOWNLOAD_TIMEOUT`, in seconds.
const TIMEOUT_SECONDS: u64 = 10;
const TIMEOUT_SECONDS_MAX: u64 = 24 * 60 * 60;
/// Where Ollama keeps its models when it runs as a system service.
const OLLAMA_SERVICE_STORES: [&str; 3] = [
    "/usr/share/ollama/.ollama/models",
    "/var/lib/ollama/.ollama/models",
    "/var/lib/ollama",
];

/// Where models are fetched from and cached.
#[derive(Debug, Clone)]
pub struct Settings {
    pub(crate) endpoint: String,
    pub(crate) token: Option<Token>,
    /// Absent if neither a cache variable nor `HOME` is set.
    pub(crate) cache: Option<PathBuf>,
    pub(crate) is_offline: bool,
    pub(crate) metadata_timeout: Duration,
    pub(crate) read_timeout: Duration,
    pub(crate) ollama_stores: Vec<PathBuf>,
}

/// An access token, which is never printed.
#[derive(Clone)]
pub(crate) struct Token(pub(crate) String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(…)")
    }
}

impl Settings {
    /// Reads the process's environment.
    #[must_use]
    pub fn from_env() -> Self {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    /// Reads the variables that `lookup` returns, and the token file that they point to.
    pub fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let get = |name: &str| lookup(name).filter(|value| !value.trim().is_empty());
        let home = get("HOME").map(PathBuf::from);
        let in_home = |path: &str| Some(home.as_ref()?.join(path));
        let path = |name: &str| {
            let value = get(name)?;
            Some(
                value
                    .strip_prefix("~/")
                    .and_then(in_home)
                    .unwrap_or_else(|| value.into()),
            )
        };
        let is_true = |name: &str| {
            get(name).is_some_and(|value| ["1", "on", "yes", "true"].contains(&value.to_lowercase().as_str()))
        };
        let timeout = |name: &str| {
            let seconds = get(name).and_then(|value| value.parse().ok());
            let seconds: u64 = seconds.filter(|seconds| *seconds > 0).unwrap_or(TIMEOUT_SECONDS);
            Duration::from_secs(seconds.min(TIMEOUT_SECONDS_MAX))
        };
        let user_cache = path("XDG_CACHE_HOME").or_else(|| in_home(".cache"));
        let hf_home = path("HF_HOME").or_else(|| Some(user_cache?.join("huggingface")));
        let in_hf_home = |name: &str| Some(hf_home.as_ref()?.join(name));
        let token = || {
            let stored =
                || std::fs::read_to_string(path("HF_TOKEN_PATH").or_else(|| in_hf_home("token"))?).ok();
            let token = get("HF_TOKEN")
                .or_else(|| get("HUGGING_FACE_HUB_TOKEN"))
                .or_else(stored)?;
            Some(Token(token.trim().to_owned())).filter(|token| !token.0.is_empty())
        };
        let endpoint = get("HF_ENDPOINT").unwrap_or_else(|| "https://huggingface.co".to_owned());
        let default_stores = in_home(".ollama/models")
            .into_iter()
            .chain(OLLAMA_SERVICE_STORES.map(PathBuf::from));
        Self {
            endpoint: endpoint.trim().trim_end_matches('/').to_owned(),
            token: (!is_true("HF_HUB_DISABLE_IMPLICIT_TOKEN")).then(token).flatten(),
            cache: path("HF_HUB_CACHE")
                .or_else(|| path("HUGGINGFACE_HUB_CACHE"))
                .or_else(|| in_hf_home("hub")),
            is_offline: is_true("HF_HUB_OFFLINE") || is_true("TRANSFORMERS_OFFLINE"),
            metadata_timeout: timeout("HF_HUB_ETAG_TIMEOUT"),
            read_timeout: timeout("HF_HUB_DOWNLOAD_TIMEOUT"),
            ollama_stores: path("OLLAMA_MODELS")
                .map_or_else(|| default_stores.collect(), |store| vec![store]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(variables: &[(&str, &str)]) -> Settings {
        let lookup = |name: &str| variables.iter().find(|(key, _)| *key == name);
        Settings::from_variables(|name| lookup(name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn the_most_specific_variable_selects_the_cache() {
        let all = [
            ("HOME", "/nonexistent"),
            ("XDG_CACHE_HOME", "/nonexistent/xdg"),
            ("HF_HOME", "~/hf"),
            ("HF_HUB_CACHE", "/cache"),
        ];
        let expected = [
            "/nonexistent/.cache/huggingface/hub",
            "/nonexistent/xdg/huggingface/hub",
            "/nonexistent/hf/hub",
            "/cache",
        ];
        for (last, expected) in expected.into_iter().enumerate() {
            assert_eq!(settings(&all[..=last]).cache.unwrap(), PathBuf::from(expected));
        }
        assert_eq!(settings(&[]).cache, None);
    }

    #[test]
    fn the_token_comes_from_the_variable_or_the_login_and_is_never_printed() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("token"), "stored-secret\n").unwrap();
        let home = ("HF_HOME", dir.path().to_str().unwrap());
        assert_eq!(settings(&[home]).token.unwrap().0, "stored-secret");
        assert_eq!(settings(&[home, ("HF_TOKEN", "given")]).token.unwrap().0, "given");
        assert!(
            settings(&[home, ("HF_HUB_DISABLE_IMPLICIT_TOKEN", "True")])
                .token
                .is_none()
        );
        assert!(!format!("{:?}", settings(&[home])).contains("secret"));
    }
}
