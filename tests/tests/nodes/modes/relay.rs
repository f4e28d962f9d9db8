//! Reads the noiseless sums that `challenge join` hands to its own node, by standing between the two.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{self, Sender};
use std::{fs, thread};

use anyhow::{Context as _, Result};
use fieldmark_tests::{CommandOutput, Consortium};
use serde::Deserialize;
use serde_json::Value;

/// What a command has scored.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct Sums {
    /// With one slice: the number of records, each model's score, and then further statistics.
    pub(crate) values: Vec<u64>,
    /// The models in that order, with their failures.
    pub(crate) counts: Value,
}

/// Runs a company's `challenge join`, which must succeed.
pub(crate) fn joined(network: &Consortium, company: &str, line: &str) -> Result<(Sums, CommandOutput)> {
    let file = network.people.named(company)?.data.join("api-address");
    let (node, listener) = (fs::read_to_string(&file)?, TcpListener::bind("127.0.0.1:0")?);
    fs::write(&file, listener.local_addr()?.to_string())?;
    let ((found, sums), address) = (mpsc::channel(), node.trim().to_owned());
    thread::spawn(move || {
        for command in listener.incoming().flatten() {
            let (address, found) = (address.clone(), found.clone());
            thread::spawn(move || relay(command, &address, &found));
        }
    });
    let output = network.run(company, line);
    fs::write(&file, node)?;
    let output = output?.success()?;
    Ok((
        sums.try_recv()
            .with_context(|| format!("no sums from {output:?}"))?,
        output,
    ))
}

fn relay(mut command: TcpStream, address: &str, found: &Sender<Sums>) -> Result<()> {
    let mut node = TcpStream::connect(address)?;
    let (mut responses, mut back) = (node.try_clone()?, command.try_clone()?);
    thread::spawn(move || io::copy(&mut responses, &mut back).and_then(|_| back.shutdown(Shutdown::Both)));
    let (mut requests, mut buffer) = (Vec::new(), [0; 4096]);
    while let Some(bytes @ [_, ..]) = command.read(&mut buffer).map(|count| buffer.get(..count))? {
        requests.extend_from_slice(bytes);
        let text = String::from_utf8_lossy(&requests).into_owned();
        // The requests for a plan, which come first on the same connection, have `null` there.
        if let Some((_, rest)) = text.rsplit_once("\"scored\":")
            && let Ok(sums) = Sums::deserialize(&mut serde_json::Deserializer::from_str(rest))
        {
            found.send(sums)?;
            requests.clear();
        }
        node.write_all(bytes)?;
    }
    Ok(node.shutdown(Shutdown::Both)?)
}
