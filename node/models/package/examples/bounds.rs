//! Prints the time bounds of ONNX graphs in nanoseconds, for `cargo xtask bench bounds`.
//!
//! Each line of the input is `FILE DATATYPE SIZE…`, for a graph whose only input is `x`. The answer is its bound as a neural network and
//! as a table model, with `-` where that check refuses it.
#![expect(clippy::print_stdout, reason = "its caller reads the bounds")]

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use fieldmark_package::inspect::{self, Graph};
use fieldmark_tensors::{Datatype, Elements, Tensor};

fn main() -> Result<(), Box<dyn Error>> {
    for line in std::io::stdin().lines() {
        let line = line?;
        let mut words = line.split(' ');
        let file = Path::new(words.next().unwrap_or_default());
        let datatype = words
            .next()
            .and_then(Datatype::parse)
            .ok_or("expected a datatype")?;
        let shape: Vec<i64> = words.map(str::parse).collect::<Result<_, _>>()?;
        let count = usize::try_from(shape.iter().product::<i64>())?;
        let record = [match datatype.width() {
            Some(width) => Tensor {
                name: "x".to_owned(),
                datatype,
                shape,
                elements: Elements::Dense(vec![0; count * width].into()),
            },
            None => Tensor::texts("x", shape, vec![""; count]),
        }];
        let network = Graph::open(file).and_then(|graph| graph.check(&record, None));
        let [network, table] = [
            network.map(|checked| checked.bound),
            inspect::stateless(file, &record),
        ]
        .map(|bound| {
            bound
                .as_ref()
                .map(Duration::as_nanos)
                .map_or("-".to_owned(), |nanos| nanos.to_string())
        });
        println!("{network} {table}");
    }
    Ok(())
}
