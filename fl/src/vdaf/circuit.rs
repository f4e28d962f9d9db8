//! The validity circuit: what a report's proof proves.
//!
//! Every report is a string of bits. The circuit checks
//! - that every input element is a bit, by one random linear combination per chunk of products x·(x − 1), with joint
//!   randomness;
//! - what [`statistics`](super::statistics) or [`vector`](super::vector) ask of the integers that the bits make.
//!
//! The field has 128 bits: a false proof passes with probability around 2⁻¹²⁰ with a single proof.

use prio::field::{Field128, FieldElement};
use prio::flp::gadgets::{Mul, ParallelSum, ParallelSumGadget};
use prio::flp::{Flp, FlpError, Gadget, Type};

use super::statistics::Statistics;
use super::vector::Vector;

/// The field of all shares.
pub(super) type Field = Field128;

/// What the bits mean.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Statistics(Statistics),
    Vector(Vector),
}

impl Content {
    fn input_len(&self) -> usize {
        match self {
            Self::Statistics(statistics) => statistics.input_len(),
            Self::Vector(vector) => vector.input_len(),
        }
    }

    /// Products beside those that check the bits.
    fn squares(&self) -> usize {
        match self {
            Self::Statistics(_) => 0,
            Self::Vector(vector) => vector.output_len(),
        }
    }
}

/// The circuit of one kind of report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Circuit {
    pub(super) content: Content,
    input_len: usize,
    chunk_length: usize,
}

impl Circuit {
    pub(super) fn new(content: Content) -> Self {
        let input_len = content.input_len();
        Self {
            chunk_length: chunk_length(input_len, content.squares()),
            content,
            input_len,
        }
    }

    /// Σ over chunks of Σ rⁱ·x·(x − 1), on shares.
    fn bit_check(
        &self,
        gadget: &mut dyn Gadget<Field>,
        input: &[Field],
        joint_rand: &[Field],
        one_share: Field,
    ) -> Result<Field, FlpError> {
        let mut check = Field::zero();
        for (chunk, &r) in input.chunks(self.chunk_length).zip(joint_rand) {
            let mut power = Field::one();
            let mut arguments = Vec::with_capacity(2 * self.chunk_length);
            for &x in chunk {
                power *= r;
                arguments.extend([power * x, x - one_share]);
            }
            // A short last chunk is padded with zeros, which pass as bits.
            while arguments.len() < 2 * self.chunk_length {
                arguments.extend([Field::zero(), -one_share]);
            }
            check += gadget.eval(&arguments)?;
        }
        Ok(check)
    }

    /// Σx².
    fn sum_of_squares(&self, gadget: &mut dyn Gadget<Field>, values: &[Field]) -> Result<Field, FlpError> {
        let mut sum = Field::zero();
        for chunk in values.chunks(self.chunk_length) {
            let mut arguments: Vec<Field> = chunk.iter().flat_map(|&x| [x, x]).collect();
            arguments.resize(2 * self.chunk_length, Field::zero());
            sum += gadget.eval(&arguments)?;
        }
        Ok(sum)
    }

    fn gadget_calls(&self) -> usize {
        calls(self.chunk_length, self.input_len, self.content.squares())
    }
}

fn calls(chunk_length: usize, bits: usize, squares: usize) -> usize {
    bits.div_ceil(chunk_length) + squares.div_ceil(chunk_length)
}

/// The chunk length that makes the shortest proof: the gadget polynomial is padded to a power of two, so only call counts
/// just below one are worth trying.
fn chunk_length(bits: usize, squares: usize) -> usize {
    let of = |exponent: u32| {
        let most = (1usize << exponent) - 1;
        let least = (bits + squares).div_ceil(most);
        (least..=bits).find(|length| calls(*length, bits, squares) <= most)
    };
    (1..=16)
        .filter_map(of)
        .min_by_key(|&length| proof_len(length, calls(length, bits, squares)))
        .unwrap_or(bits)
}

/// Wire seeds, and a gadget polynomial of degree 2 over the padded calls.
fn proof_len(chunk_length: usize, calls: usize) -> usize {
    2 * chunk_length + 2 * ((1 + calls).next_power_of_two() - 1) + 1
}

pub(super) fn short_input() -> FlpError {
    FlpError::Valid("input shorter than the circuit's".to_owned())
}

impl Flp for Circuit {
    type Field = Field;

    fn gadget(&self) -> Vec<Box<dyn Gadget<Field>>> {
        let gadget: ParallelSum<Field, Mul> =
            ParallelSumGadget::new(Mul::new(self.gadget_calls()), self.chunk_length);
        vec![Box::new(gadget)]
    }

    fn num_gadgets(&self) -> usize {
        1
    }

    fn valid(
        &self,
        gadgets: &mut Vec<Box<dyn Gadget<Field>>>,
        input: &[Field],
        joint_rand: &[Field],
        num_shares: usize,
    ) -> Result<Vec<Field>, FlpError> {
        self.valid_call_check(input, joint_rand)?;
        let gadget = gadgets.first_mut().ok_or_else(short_input)?.as_mut();
        // On shares a constant is split evenly.
        let one_share = Field::from(num_shares as u128).inv();
        let mut output = vec![self.bit_check(gadget, input, joint_rand, one_share)?];
        match &self.content {
            Content::Statistics(statistics) => output.extend(statistics.check(input, one_share)?),
            Content::Vector(vector) => {
                let (values, slack) = vector.decode(input)?;
                let squares = self.sum_of_squares(gadget, &values)?;
                output.push(squares + slack - vector.bound() * one_share);
            }
        }
        Ok(output)
    }

    fn input_len(&self) -> usize {
        self.input_len
    }

    fn proof_len(&self) -> usize {
        proof_len(self.chunk_length, self.gadget_calls())
    }

    fn verifier_len(&self) -> usize {
        2 + 2 * self.chunk_length
    }

    fn joint_rand_len(&self) -> usize {
        self.input_len.div_ceil(self.chunk_length)
    }

    fn eval_output_len(&self) -> usize {
        1 + match &self.content {
            Content::Statistics(statistics) => statistics.conditions(),
            Content::Vector(_) => 1,
        }
    }

    fn prove_rand_len(&self) -> usize {
        2 * self.chunk_length
    }
}

impl Type for Circuit {
    /// The bits: what they are made from differs by content.
    type Measurement = Vec<Field>;
    type AggregateResult = Vec<u128>;

    fn encode_measurement(&self, bits: &Vec<Field>) -> Result<Vec<Field>, FlpError> {
        Ok(bits.clone())
    }

    fn truncate(&self, input: Vec<Field>) -> Result<Vec<Field>, FlpError> {
        self.truncate_call_check(&input)?;
        match &self.content {
            Content::Statistics(statistics) => statistics.output(&input),
            Content::Vector(vector) => Ok(vector.decode(&input)?.0),
        }
    }

    fn decode_result(&self, data: &[Field], _num_measurements: usize) -> Result<Vec<u128>, FlpError> {
        Ok(data.iter().map(|&element| u128::from(element)).collect())
    }

    fn output_len(&self) -> usize {
        match &self.content {
            Content::Statistics(statistics) => statistics.output_len(),
            Content::Vector(vector) => vector.output_len(),
        }
    }
}
