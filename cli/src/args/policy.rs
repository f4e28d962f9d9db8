//! Arguments of `policy`.

use clap::Args;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  fieldmark policy\n  fieldmark policy tumour-net",
    after_long_help = "Examples:\n  fieldmark policy\n  fieldmark policy tumour-net\n\n\
        The policy is policy.toml in the data directory. A rule that is absent allows everything:\n\n\
        licenses = [\"open\", \"llama3.2\"]   # \"open\": every standard open licence\n\
        publishers = [\"hf:Qwen\"]          # identities (64 hex digits), hf:OWNER or ollama:NAME\n\
        runtimes = [\"onnx\", \"gguf\"]\n\
        trusted_mode = false\n\
        noisy_send_time = false           # reports always wait for the worst case\n\
        min_contributors = 5              # the smallest min_batch of a task\n\
        per_site = false                  # no tasks that publish this company's own totals\n\
        closed_eligibility = true         # no tasks that anyone may join\n\
        approval = \"required\"             # every join waits for an approver\n\
        isolation = \"full\"                # the weakest isolation level"
)]
pub(crate) struct Policy {
    /// Release or package directory to check against the policy
    pub(crate) model: Option<String>,
}
