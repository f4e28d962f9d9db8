//! The keys of files that people write. [`section!`] declares a struct as serde reads it, and gives its fields as a table to
//! programs that tell what is wrong with a file.

/// The type of a key's value.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    Text,
    Texts,
    Number,
    /// Two numbers.
    Numbers,
    /// A list of numbers of any length.
    Series,
    /// A non-negative integer.
    Whole,
    Switch,
    /// Seconds, or a text with a unit.
    Span,
    /// `[key]` with these keys below it.
    Section(&'static [Key]),
    /// `[[key]]` with these keys below it, any number of times.
    Sections(&'static [Key]),
}

/// A key of a section.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    pub name: &'static str,
    pub kind: Kind,
    /// An example value in TOML, if the key is required.
    pub example: Option<&'static str>,
}

impl Key {
    /// Whether further keys stand below it.
    #[must_use]
    pub const fn is_section(&self) -> bool {
        matches!(self.kind, Kind::Section(_) | Kind::Sections(_))
    }

    /// The key as the header of a section.
    #[must_use]
    pub fn header(&self) -> String {
        match self.kind {
            Kind::Sections(_) => format!("[[{}]]", self.name),
            _ => format!("[{}]", self.name),
        }
    }

    /// Lines such as the key may have in a file, where it must be there.
    #[must_use]
    pub fn lines(&self) -> Option<String> {
        let example = self.example?;
        Some(match self.kind {
            Kind::Section(keys) | Kind::Sections(keys) => {
                let below = keys.iter().filter_map(Self::lines);
                [self.header()]
                    .into_iter()
                    .chain(below)
                    .collect::<Vec<_>>()
                    .join("\n")
            }
            _ => format!("{} = {example}", self.name),
        })
    }
}

/// A section of a file, or the whole file.
pub trait Section {
    /// The section's keys, in documentation order.
    const KEYS: &'static [Key];
}

/// A type that a key may have.
pub(crate) trait Value {
    const KIND: Kind;
}

macro_rules! kinds {
    ($($type:ty: $kind:ident,)*) => {
        $(impl Value for $type {
            const KIND: Kind = Kind::$kind;
        })*
    };
}
kinds! {
    String: Text,
    Vec<String>: Texts,
    f64: Number,
    [f64; 2]: Numbers,
    Vec<f64>: Series,
    u32: Whole,
    u64: Whole,
    bool: Switch,
    crate::challenges::Span: Span,
}

impl<T: Value> Value for Option<T> {
    const KIND: Kind = T::KIND;
}

impl<T: Section> Value for Vec<T> {
    const KIND: Kind = Kind::Sections(T::KEYS);
}

/// The key of a field, which may be a raw identifier such as `r#type`.
pub(crate) const fn key_name(field: &'static str) -> &'static str {
    match field.as_bytes() {
        [b'r', b'#', ..] => field.split_at(2).1,
        _ => field,
    }
}

/// Declares a section whose keys are the struct's fields, with their documentation and serde defaults. Each required key has an
/// example after its type.
macro_rules! section {
    (
        $(#[$attribute:meta])*
        pub struct $name:ident {
            $($(#[$help:meta])* pub $key:ident: $type:ty $(=> $example:literal)?,)*
        }
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            $($(#[$help])* pub $key: $type,)*
        }

        impl $crate::keys::Section for $name {
            const KEYS: &'static [$crate::keys::Key] = &[$($crate::keys::Key {
                name: $crate::keys::key_name(stringify!($key)),
                kind: <$type as $crate::keys::Value>::KIND,
                example: [$(Some($example),)? None][0],
            },)*];
        }

        impl $crate::keys::Value for $name {
            const KIND: $crate::keys::Kind = $crate::keys::Kind::Section(<$name as $crate::keys::Section>::KEYS);
        }
    };
}
pub(crate) use section;
