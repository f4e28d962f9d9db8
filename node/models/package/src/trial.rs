//! One run of a package on its sample, and the check that its outputs are those that the manifest states, in words for the
//! author of the manifest.

use std::time::Instant;

use fieldmark_protocol::release::Release;
pub use fieldmark_results::Trial;
use fieldmark_serving::{Model, Servable};
use fieldmark_tensors::{Tensor, fits};

use crate::{Package, PackageError};

/// Loads the release, runs it once on the package's sample and ends the runner.
pub(crate) async fn run(
    mut servable: Servable,
    release: &Release,
    package: &Package,
) -> Result<Trial, PackageError> {
    let sample = package.sample()?;
    let asked_records = records(release, &sample);
    // What comes out is compared here.
    servable.outputs.clear();
    let started = Instant::now();
    let model = Model::load(servable).await.map_err(PackageError::Start)?;
    let load_ms = milliseconds(started);
    let asked = Instant::now();
    let result = model.infer(sample).await;
    let infer_ms = milliseconds(asked);
    let layers = model.status().into_iter().next().map(|runner| runner.layers);
    model.close().await;
    let outputs = result.map_err(|source| PackageError::Infer {
        given: if package.has_sample() {
            "its sample input"
        } else {
            "an all-zero input (the package has no sample input)"
        },
        source,
    })?;
    check(release, asked_records, &outputs)?;
    let text = |t: &Tensor| format!("{} {} {:?}", t.name, t.datatype, t.shape);
    let is_absent = |name: &str| !outputs.iter().any(|output| output.name == name);
    let absent = release.outputs.iter().filter(|spec| is_absent(&spec.name));
    let absent = absent.map(|spec| format!("{} None", spec.name));
    Ok(Trial {
        load_ms,
        infer_ms,
        layers: layers.unwrap_or_default(),
        outputs: outputs.iter().map(text).chain(absent).collect(),
    })
}

fn milliseconds(since: Instant) -> f64 {
    (since.elapsed().as_secs_f64() * 1e6).round() / 1e3
}

/// Records of the sample, where every shape of the manifest begins with -1: that size counts them.
fn records(release: &Release, sample: &[Tensor]) -> Option<i64> {
    let records = *sample.first()?.shape.first()?;
    let mut specs = release.inputs.iter().chain(&release.outputs);
    let counted = specs.all(|spec| spec.shape.first() == Some(&-1))
        && sample.iter().all(|input| input.shape.first() == Some(&records));
    counted.then_some(records)
}

fn check(release: &Release, records: Option<i64>, outputs: &[Tensor]) -> Result<(), PackageError> {
    let title = || format!("{}@{}", release.name, release.version);
    let fail = |output: &str, detail: String| {
        Err(PackageError::Output {
            title: title(),
            output: output.to_owned(),
            detail,
        })
    };
    for spec in &release.outputs {
        // Runners refuse an answer that lacks a name; what is left out was None.
        let Some(found) = outputs.iter().find(|o| o.name == spec.name) else {
            continue;
        };
        if found.datatype.name() != spec.datatype {
            return fail(
                &spec.name,
                format!(
                    "is {}, but the manifest declares {}",
                    found.datatype, spec.datatype
                ),
            );
        }
        if !fits(&spec.shape, &found.shape) {
            return fail(
                &spec.name,
                format!(
                    "has shape {:?}, but the manifest declares {:?}",
                    found.shape, spec.shape
                ),
            );
        }
        if let (Some(asked), Some(answered)) = (records, found.shape.first())
            && asked != *answered
        {
            return Err(PackageError::Records {
                title: title(),
                output: spec.name.clone(),
                asked,
                answered: *answered,
            });
        }
    }
    if let Some(extra) = outputs
        .iter()
        .find(|o| !release.outputs.iter().any(|s| s.name == o.name))
    {
        return fail(
            &extra.name,
            "is returned but not declared in the manifest".to_owned(),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_size_that_is_free_counts_records() {
        let dir = crate::tests::package();
        let mut release = Package::read(dir.path()).unwrap().hash().unwrap();
        let tried = |release: &Release, answered: i64| {
            let records = records(release, &[Tensor::fp32("image", [1, 4], &[0.0; 4])]);
            check(release, records, &[Tensor::fp32("logits", [answered, 10], &[])])
        };
        assert!(tried(&release, 1).is_ok());
        let refused = tried(&release, 48).unwrap_err();
        assert!(
            refused.to_string().contains("48 records, expected 1"),
            "{refused}"
        );
        release.inputs[0].shape[0] = 1;
        assert!(tried(&release, 48).is_ok());
    }
}
