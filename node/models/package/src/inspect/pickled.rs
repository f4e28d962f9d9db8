//! Tensors described in a pickle of PyTorch, read as data: nothing is imported, called or built.
//!
//! A pickle is a program for a stack machine. This follows the instructions that PyTorch's archive writer uses, with
//! names in place of what they would import and with every call left undone, and notes where `_rebuild_tensor_v2` is
//! called with sizes. Anything else ends the reading with what was found so far: it serves to propose a manifest and to find
//! weights in a file, never to load a model.

use std::collections::BTreeMap;
use std::rc::Rc;

/// Most instructions followed.
const INSTRUCTIONS_MAX: usize = 1_000_000;
/// Most tensors noted.
const TENSORS_MAX: usize = 100_000;
/// Longest name of a tensor.
const NAME_BYTES_MAX: usize = 1_000;
/// How deep values lie in one another; modules of modules take one level each.
const DEPTH_MAX: u16 = 200;

/// What the stack holds.
#[derive(Debug)]
enum Value {
    Integer(i64),
    Text(String),
    Global(String),
    Tuple(Vec<Rc<Nested>>),
    /// A dictionary, or an object by its attributes: keys and values in turn.
    Pairs(Vec<Rc<Nested>>),
    Persistent(Rc<Nested>),
    Tensor(Described),
    Mark,
    Other,
}

/// A value, and how deep others lie in it.
#[derive(Debug)]
struct Nested {
    value: Value,
    depth: u16,
}

impl Nested {
    /// Nothing for a value that is too deep to be looked through, or let go.
    fn new(value: Value) -> Option<Rc<Self>> {
        let inside = match &value {
            Value::Tuple(values) | Value::Pairs(values) => values.iter().map(|inner| inner.depth).max(),
            Value::Persistent(inner) => Some(inner.depth),
            _ => None,
        };
        let depth = inside.map_or(0, |depth| depth + 1);
        (depth <= DEPTH_MAX).then(|| Rc::new(Self { value, depth }))
    }
}

/// A tensor that a pickle describes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Described {
    /// Class of its storage, such as `FloatStorage`.
    pub(crate) storage: String,
    /// Which storage, by its name in the archive.
    pub(crate) key: String,
    pub(crate) shape: Vec<i64>,
    /// Where its first element is in the storage.
    pub(crate) offset: i64,
    /// How many elements lie between neighbours, by dimension.
    pub(crate) strides: Vec<i64>,
}

/// The tensors in order.
pub(super) fn tensors(pickle: &[u8]) -> Vec<Described> {
    Machine::run(pickle).found
}

/// The tensors of a module by their names, as `head.weight`.
pub(crate) fn named(pickle: &[u8]) -> Vec<(String, Described)> {
    let mut names = Names {
        found: Vec::new(),
        left: INSTRUCTIONS_MAX,
    };
    if let Some(module) = Machine::run(pickle).stack.last() {
        names.gather("", module);
    }
    names.found
}

/// The way through a module. One part may stand in many others, so the values looked at are counted.
struct Names {
    found: Vec<(String, Described)>,
    left: usize,
}

impl Names {
    fn gather(&mut self, path: &str, value: &Nested) {
        if self.left == 0 || path.len() > NAME_BYTES_MAX {
            return;
        }
        self.left -= 1;
        match &value.value {
            Value::Tensor(tensor) => self.found.push((path.to_owned(), tensor.clone())),
            Value::Pairs(pairs) => {
                for pair in pairs.as_chunks::<2>().0 {
                    if let [name, inner] = pair
                        && let Value::Text(name) = &name.value
                        && name.len() <= NAME_BYTES_MAX
                    {
                        let dot = if path.is_empty() { "" } else { "." };
                        self.gather(&format!("{path}{dot}{name}"), inner);
                    }
                }
            }
            _ => {}
        }
    }
}

struct Machine<'a> {
    rest: &'a [u8],
    stack: Vec<Rc<Nested>>,
    memo: BTreeMap<u32, Rc<Nested>>,
    found: Vec<Described>,
}

impl<'a> Machine<'a> {
    fn run(pickle: &'a [u8]) -> Self {
        let mut machine = Self {
            rest: pickle,
            stack: Vec::new(),
            memo: BTreeMap::new(),
            found: Vec::new(),
        };
        for _ in 0..INSTRUCTIONS_MAX {
            if machine.step().is_none() || machine.found.len() >= TENSORS_MAX {
                break;
            }
        }
        machine
    }

    /// Follows one instruction; `None` at the end or at one that is not known.
    fn step(&mut self) -> Option<()> {
        match self.byte()? {
            0x80 => drop(self.take(1)?),
            b'c' => self.global()?,
            b'q' => {
                let at = self.byte()?;
                self.put(u32::from(at))?;
            }
            b'r' => {
                let at = self.number::<4>()?;
                self.put(u32::try_from(at).ok()?)?;
            }
            b'h' => {
                let at = self.byte()?;
                self.recall(u32::from(at))?;
            }
            b'j' => {
                let at = self.number::<4>()?;
                self.recall(u32::try_from(at).ok()?)?;
            }
            b'(' => self.push(Value::Mark)?,
            b'}' => self.push(Value::Pairs(Vec::new()))?,
            b')' => self.push(Value::Tuple(Vec::new()))?,
            b't' => {
                let items = self.down_to_mark()?;
                self.push(Value::Tuple(items))?;
            }
            0x85 => self.tuple(1)?,
            0x86 => self.tuple(2)?,
            0x87 => self.tuple(3)?,
            b'Q' => {
                let id = self.stack.pop()?;
                self.push(Value::Persistent(id))?;
            }
            b'R' => self.call()?,
            b'\x81' => {
                self.stack.pop()?;
                self.stack.pop()?;
                self.push(Value::Other)?;
            }
            // An object is its state.
            b'b' => {
                let state = self.stack.pop()?;
                self.stack.pop()?;
                self.stack.push(state);
            }
            b'a' => drop(self.stack.pop()?),
            b's' => {
                let from = self.stack.len().checked_sub(2)?;
                let pair = self.stack.split_off(from);
                self.set(pair)?;
            }
            b'u' => {
                let pairs = self.down_to_mark()?;
                self.set(pairs)?;
            }
            b'e' => drop(self.down_to_mark()?),
            other => self.literal(other)?,
        }
        Some(())
    }

    /// Follows an instruction that puts a number, a text or a constant on the stack.
    fn literal(&mut self, instruction: u8) -> Option<()> {
        match instruction {
            b'K' => self.integer::<1>(),
            b'M' => self.integer::<2>(),
            b'J' => {
                let number = i32::from_le_bytes(self.take(4)?.try_into().ok()?);
                self.push(Value::Integer(i64::from(number)))
            }
            b'\x8a' => self.long(),
            b'X' => {
                let length = usize::try_from(self.number::<4>()?).ok()?;
                let text = String::from_utf8_lossy(self.take(length)?).into_owned();
                self.push(Value::Text(text))
            }
            b'G' => {
                self.take(8)?;
                self.push(Value::Other)
            }
            b'N' | b']' | 0x88 | 0x89 => self.push(Value::Other),
            _ => None,
        }
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count)?;
        self.rest = rest;
        Some(taken)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1)?.first().copied()
    }

    fn number<const N: usize>(&mut self) -> Option<u64> {
        let mut bytes = [0; 8];
        bytes.get_mut(..N)?.copy_from_slice(self.take(N)?);
        Some(u64::from_le_bytes(bytes))
    }

    fn integer<const N: usize>(&mut self) -> Option<()> {
        let number = i64::try_from(self.number::<N>()?).ok()?;
        self.push(Value::Integer(number))
    }

    /// An integer of up to eight bytes, in two's complement.
    fn long(&mut self) -> Option<()> {
        let length = usize::from(self.byte()?);
        let given = self.take(length)?;
        let negative = given.last().is_some_and(|byte| byte & 0x80 != 0);
        let mut bytes = [if negative { 0xff } else { 0 }; 8];
        bytes.get_mut(..length)?.copy_from_slice(given);
        self.push(Value::Integer(i64::from_le_bytes(bytes)))
    }

    fn line(&mut self) -> Option<&'a str> {
        let end = self.rest.iter().position(|byte| *byte == b'\n')?;
        let line = self.take(end)?;
        self.take(1)?;
        std::str::from_utf8(line).ok()
    }

    fn global(&mut self) -> Option<()> {
        let (module, name) = (self.line()?, self.line()?);
        self.push(Value::Global(format!("{module}.{name}")))
    }

    fn push(&mut self, value: Value) -> Option<()> {
        self.stack.push(Nested::new(value)?);
        Some(())
    }

    /// Adds keys and values to the dictionary on top. PyTorch keeps a module's for later only once it is full; another one
    /// is not followed, or it would have to change there too.
    fn set(&mut self, pairs: Vec<Rc<Nested>>) -> Option<()> {
        let top = self.stack.last_mut()?;
        let inside = pairs.iter().map(|inner| inner.depth).max().unwrap_or(0);
        match Rc::get_mut(top) {
            Some(Nested {
                value: Value::Pairs(before),
                depth,
            }) => {
                before.extend(pairs);
                *depth = inside.saturating_add(1).max(*depth);
                (*depth <= DEPTH_MAX).then_some(())
            }
            _ => {
                *top = Nested::new(Value::Other)?;
                Some(())
            }
        }
    }

    fn put(&mut self, at: u32) -> Option<()> {
        self.memo.insert(at, Rc::clone(self.stack.last()?));
        Some(())
    }

    fn recall(&mut self, at: u32) -> Option<()> {
        let value = Rc::clone(self.memo.get(&at)?);
        self.stack.push(value);
        Some(())
    }

    fn down_to_mark(&mut self) -> Option<Vec<Rc<Nested>>> {
        let at = self
            .stack
            .iter()
            .rposition(|value| matches!(value.value, Value::Mark))?;
        let items = self.stack.split_off(at + 1);
        self.stack.pop();
        Some(items)
    }

    fn tuple(&mut self, count: usize) -> Option<()> {
        let from = self.stack.len().checked_sub(count)?;
        let items = self.stack.split_off(from);
        self.push(Value::Tuple(items))
    }

    /// A call is not made; one that would build a tensor is noted.
    fn call(&mut self) -> Option<()> {
        let (arguments, callee) = (self.stack.pop()?, self.stack.pop()?);
        if let (Value::Global(name), Value::Tuple(arguments)) = (&callee.value, &arguments.value)
            && name == "torch._utils._rebuild_tensor_v2"
            && let Some(tensor) = described(arguments)
        {
            self.found.push(tensor.clone());
            return self.push(Value::Tensor(tensor));
        }
        self.push(Value::Other)
    }
}

/// Arguments of `_rebuild_tensor_v2`: the storage's persistent id, an offset, sizes, strides, and more.
fn described(arguments: &[Rc<Nested>]) -> Option<Described> {
    let Value::Persistent(id) = &arguments.first()?.value else {
        return None;
    };
    let Value::Tuple(id) = &id.value else { return None };
    let (Value::Global(storage), Value::Text(key)) = (&id.get(1)?.value, &id.get(2)?.value) else {
        return None;
    };
    let integer = |value: &Rc<Nested>| match value.value {
        Value::Integer(integer) => Some(integer),
        _ => None,
    };
    let integers = |value: &Rc<Nested>| match &value.value {
        Value::Tuple(values) => values.iter().map(integer).collect::<Option<Vec<i64>>>(),
        _ => None,
    };
    Some(Described {
        storage: storage.strip_prefix("torch.")?.to_owned(),
        key: key.clone(),
        shape: integers(arguments.get(2)?)?,
        offset: integer(arguments.get(1)?)?,
        strides: integers(arguments.get(3)?)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As PyTorch writes one tensor of shape [2, 64] in a tuple.
    const TRACED: &[u8] = b"\x80\x02}q\x00X\x07\x00\x00\x00forwardq\x01]q\x02ctorch._utils\n_rebuild_tensor_v2\nq\x03((X\x07\x00\x00\x00storageq\x04ctorch\nFloatStorage\nq\x05X\x01\x00\x00\x000q\x06X\x03\x00\x00\x00cpuq\x07K\x80tq\x08QK\x00K\x02K@\x86q\x09K@K\x01\x86q\x0a\x89ccollections\nOrderedDict\nq\x0b)Rq\x0ctq\x0dRq\x0eas.";

    #[test]
    fn tensors_are_found_and_nothing_is_called() {
        let expected = Described {
            storage: "FloatStorage".into(),
            key: "0".into(),
            shape: vec![2, 64],
            offset: 0,
            strides: vec![64, 1],
        };
        assert_eq!(tensors(TRACED), [expected]);
        assert!(tensors(b"\x80\x02cos\nsystem\n(X\x02\x00\x00\x00idtR.").is_empty());
    }

    #[test]
    fn a_pickle_cut_anywhere_is_no_trouble() {
        for end in 0..TRACED.len() {
            tensors(&TRACED[..end]);
        }
        tensors(b"RRRQ\x86tq\x00h\x05");
    }

    #[test]
    fn values_within_values_end_at_a_depth_that_can_be_let_go() {
        // Tuples of one, and ids of ids.
        for instruction in [0x85, b'Q'] {
            let mut pickle = vec![b'N'];
            pickle.resize(900_000, instruction);
            assert!(tensors(&pickle).is_empty());
        }
    }
}
