//! Writes Prometheus' text exposition format, version 0.0.4.
//!
//! `prometheus-client` cannot write these metrics: it appends `_total` to every counter and has no summaries, while
//! dashboards rely on Triton's names, such as `nv_inference_count`.

use std::fmt::Write as _;

/// The `Content-Type` of an [`Exposition`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The body of a `/metrics` response.
#[derive(Debug, Default)]
pub struct Exposition(String);

impl Exposition {
    /// Starts a metric family; `kind` is `counter`, `gauge`, `histogram` or `summary`.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Adds a sample to the current family. Label values are escaped.
    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: u64) {
        self.line(name, labels, value);
    }

    fn line(&mut self, name: &str, labels: &[(&str, &str)], value: impl std::fmt::Display) {
        let label = |(name, value): &(&str, &str)| {
            let escaped = value
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n");
            format!("{name}=\"{escaped}\"")
        };
        let _ = match labels.iter().map(label).collect::<Vec<_>>().join(",").as_str() {
            "" => writeln!(self.0, "{name} {value}"),
            labels => writeln!(self.0, "{name}{{{labels}}} {value}"),
        };
    }

    /// Adds a histogram to the current family. `buckets` are upper bounds with cumulative counts, without the infinite one.
    pub fn histogram(
        &mut self,
        name: &str,
        labels: &[(&str, &str)],
        buckets: &[(f64, u64)],
        (sum, count): (f64, u64),
    ) {
        let finite = buckets.iter().map(|(bound, count)| (bound.to_string(), *count));
        for (bound, count) in finite.chain([("+Inf".to_owned(), count)]) {
            self.line(
                &format!("{name}_bucket"),
                &[labels, &[("le", &bound)]].concat(),
                count,
            );
        }
        self.line(&format!("{name}_sum"), labels, sum);
        self.line(&format!("{name}_count"), labels, count);
    }

    /// Adds a family with one sample and no labels.
    pub fn single(&mut self, name: &str, kind: &str, help: &str, value: u64) {
        self.family(name, kind, help);
        self.sample(name, &[], value);
    }
}

impl From<Exposition> for String {
    fn from(exposition: Exposition) -> Self {
        exposition.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_value_cannot_end_its_sample() {
        let mut out = Exposition::default();
        out.single("up", "gauge", "Whether it runs", 1);
        out.sample("requests", &[("model", "a\"}\n\\"), ("version", "1")], 7);
        let expected = "# HELP up Whether it runs\n# TYPE up gauge\nup 1\n".to_owned()
            + r#"requests{model="a\"}\n\\",version="1"} 7"#;
        assert_eq!(String::from(out), expected + "\n");
    }
}
