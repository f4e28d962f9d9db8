//! Whether a value is what belongs behind its key, and what to write where it is not.

use fieldmark_api::keys::{Key, Kind};
use toml::de::DeValue;

pub(super) fn fits(kind: Kind, value: &DeValue<'_>) -> bool {
    let each = |fits: fn(&DeValue<'_>) -> bool| {
        let all = value.as_array();
        all.is_some_and(|all| all.iter().all(|one| fits(one.get_ref())))
    };
    let is_number = |value: &DeValue<'_>| value.is_float() || value.is_integer();
    match kind {
        Kind::Text => value.is_str(),
        Kind::Texts => each(|one| one.is_str()),
        Kind::Number => is_number(value),
        Kind::Numbers | Kind::Series => each(is_number),
        Kind::Whole => {
            let whole = value.as_integer();
            whole.is_some_and(|whole| !whole.as_str().starts_with('-'))
        }
        Kind::Switch => value.is_bool(),
        Kind::Span => value.is_str() || fits(Kind::Whole, value),
        Kind::Section(_) => value.is_table(),
        Kind::Sections(_) => each(|one| one.is_table()),
    }
}

/// Why a value does not belong behind its key.
pub(super) fn misfit(key: &Key, value: &DeValue<'_>) -> String {
    let name = key.name;
    let text = value.as_str().map(str::trim);
    let number = text.filter(|text| text.replace(',', ".").parse::<f64>().is_ok());
    let (belongs, instead) = match key.kind {
        Kind::Text => ("a quoted string", None),
        Kind::Texts => ("a list of strings", text.map(|text| format!("[{text:?}]"))),
        Kind::Number => ("a number", number.map(|number| number.replace(',', "."))),
        Kind::Numbers => ("a list of two numbers", Some("[0.0, 1.0]".to_owned())),
        Kind::Series => ("a list of numbers", None),
        Kind::Whole => {
            let whole = number.filter(|number| number.parse::<u64>().is_ok());
            ("a non-negative integer", whole.map(str::to_owned))
        }
        Kind::Span => ("a number of seconds, or a duration such as \"3d\"", None),
        Kind::Switch => (
            "true or false without quotes",
            text.map(str::to_lowercase)
                .filter(|text| text == "true" || text == "false"),
        ),
        Kind::Section(_) => return format!("`{name}` is a section: write [{name}] and its keys below it"),
        Kind::Sections(_) => {
            return format!("expected [[{name}]] in double brackets, once per entry");
        }
    };
    let found = match value {
        DeValue::String(text) => format!("the string {text:?}"),
        DeValue::Integer(number) => format!("the number {}", number.as_str()),
        DeValue::Float(number) => format!("the number {}", number.as_str()),
        DeValue::Boolean(switch) => switch.to_string(),
        DeValue::Datetime(date) => format!("the date {date}"),
        DeValue::Array(_) => "a list".to_owned(),
        DeValue::Table(_) => "a section".to_owned(),
    };
    let instead = instead
        .map(|value| format!("; write `{name} = {value}`"))
        .unwrap_or_default();
    format!("`{name}`: expected {belongs}, found {found}{instead}")
}
