//! Makes an inner tensor of a graph available as an output.
//!
//! Protobuf merges a message field that occurs twice, so a second `graph` at the end of the model extends the first.

/// The name of the added output.
pub(crate) const OUTPUT: &str = "fieldmark/hidden_layer";

/// Appends an `Identity` node that copies `tensor` to [`OUTPUT`], whose type ONNX Runtime infers.
pub(crate) fn expose(model: &mut Vec<u8>, tensor: &str) {
    let name = OUTPUT.as_bytes();
    let node = [field(1, tensor.as_bytes()), field(2, name), field(4, b"Identity")].concat();
    let graph = field(7, &[field(1, &node), field(12, &field(1, name))].concat());
    // Doubling the buffer of a large model could exceed the memory limit.
    model.reserve_exact(graph.len());
    model.extend(graph);
}

/// A length-delimited field with a number below 16.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let (mut bytes, mut length) = (vec![number << 3 | 2], content.len());
    loop {
        let [low, ..] = length.to_le_bytes();
        length >>= 7;
        if length == 0 {
            bytes.push(low);
            break;
        }
        bytes.push(low | 0x80);
    }
    bytes.extend_from_slice(content);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_varints() {
        assert_eq!(field(1, b"ab"), [0x0a, 2, b'a', b'b']);
        assert_eq!(field(7, &[0; 300])[..3], [0x3a, 0xac, 0x02]);
    }
}
