//! What a server keeps of the persons that its requests name.

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Participant, Programs};
use serde_json::json;

use super::tickets::TRIAGE;
use super::{post, serve};

#[test]
#[ignore = "slow: starts many processes"]
fn no_identifier_of_a_person_reaches_the_spool_or_the_log() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let user = Participant::init(
        &Programs::beside_this_test()?,
        folder.path(),
        "solo",
        &["company"],
    )?;
    let (package, scratch) = (
        TRIAGE.package(&folder.path().join("triage"))?,
        folder.path().join("server"),
    );
    let server = serve(&user, &scratch, &[&package], &[])?;
    let input =
        |name: &str, value: &str| json!({ "name": name, "datatype": "BYTES", "shape": [1], "data": [value] });
    let text = input("text", "Where is my parcel?");
    for body in [
        json!({ "inputs": [text] }),
        json!({ "inputs": [text], "parameters": { "person": "customer-18" } }),
        json!({ "inputs": [text, input("fieldmark_person", "customer-19")] }),
    ] {
        let headers = [("X-Fieldmark-Person", "customer-17")];
        let (status, response) = post(&server.http, "/v2/models/triage/infer", &headers, &body)?;
        ensure!(status == 200, "{status} {response}");
    }
    server.stop()?;

    let mut written = String::new();
    for entry in fs::read_dir(user.data.join("spool"))?.chain(fs::read_dir(&scratch)?) {
        let path = entry?.path();
        if path.is_file() {
            written += &String::from_utf8_lossy(&fs::read(path)?);
        }
    }
    assert_eq!(written.matches("Where is my parcel?").count(), 3);
    ensure!(
        !written.contains("customer-") && !written.contains("fieldmark_person"),
        "{written}"
    );
    Ok(())
}
