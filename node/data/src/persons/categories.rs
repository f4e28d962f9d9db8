//! Whether the categories of a column identify persons or records, from its name and their form alone.

use super::named::{Evidence, evidence, has, words};
use crate::roles::is_id;
use crate::value::is_gap;

/// The fewest email addresses or IBANs that count, among any number of other categories.
const UNMISTAKABLE_MIN: usize = 3;
/// The fewest categories under a name such as `customer_id`.
const CERTAIN_MIN: usize = 5;
/// The fewest categories of a form that codes can have too, such as that of a phone number.
const FORM_MIN: usize = 10;
/// The fewest categories under a name such as `student` or `phone`, which may also be a flag or a kind.
const POSSIBLE_MIN: usize = 20;
/// The fewest categories under a name such as `ticket_id`. Shorter lists are usually code tables.
const NUMBERED_MIN: usize = 100;

/// Names, and ends of names, of a person's details.
const DETAILS: &str = "email mail emailaddress phone phonenumber phoneno telephone tel mobile mobilenumber iban passport \
    passportnumber nationalid taxid socialsecuritynumber cardnumber creditcard licenseplate firstname lastname surname fullname \
    givenname familyname contactname ownername login address ip dob birthdate dateofbirth";
/// Last words of the name of any identifier.
const NUMBERED: &str = "id uuid guid identifier no nr number ref";
/// Other last words that leave open what a column describes.
const NEUTRAL: &str = "code name key";
/// Places, things and kinds. They can be rare in a table without identifying anybody.
const ORDINARY: &str = "country nation nationality state province region county district city town neighborhood neighbourhood zip \
    zipcode postcode postal postalcode plz location site store shop branch station airport route flight language currency job title \
    occupation profession industry department category subcategory type class group segment product item article sku upc ean part \
    brand make model merchant diagnosis icd procedure drug";

/// A form of values, and what to call them.
type Form = (fn(&str) -> bool, &'static str);

const UNMISTAKABLE: [Form; 2] = [(is_email, "email addresses"), (is_iban, "bank account numbers")];
const LIKELY: [Form; 5] = [
    (is_phone, "phone numbers"),
    (is_ssn, "social security numbers"),
    (is_card, "card numbers"),
    (is_ip, "IP addresses"),
    (is_digest, "UUIDs or hashes"),
];

/// What kind of identifiers the distinct `categories` of a column are, if any, in the plural. `column` is empty if its name is unknown.
#[must_use]
pub fn identifying_categories(column: &str, categories: &[&str]) -> Option<&'static str> {
    let values = Vec::from_iter(
        categories
            .iter()
            .map(|value| value.trim())
            .filter(|value| !is_gap(value)),
    );
    let with = |forms: &[Form], least: usize| {
        let count = |is_one: fn(&str) -> bool| values.iter().filter(|value| is_one(value)).count();
        forms
            .iter()
            .find(|(is_one, _)| count(*is_one) >= least)
            .map(|(_, kind)| *kind)
    };
    let unmistakable = with(&UNMISTAKABLE, UNMISTAKABLE_MIN);
    if unmistakable.is_some() || names_ordinary_category(column) {
        return unmistakable;
    }
    let is_named = least_by_name(column).is_some_and(|least| values.len() >= least);
    with(&LIKELY, FORM_MIN.max(values.len() / 2 + 1)).or(is_named.then_some("identifiers"))
}

/// Whether a name is that of a place, a thing or a kind, as `zip_code`, `job_title` and `product_id` are.
#[must_use]
pub fn names_ordinary_category(name: &str) -> bool {
    let words = words(name);
    let subject = words
        .iter()
        .rfind(|word| !has(NUMBERED, word) && !has(NEUTRAL, word));
    subject.is_some_and(|word| has(ORDINARY, word))
}

/// The number of categories from which a column with this name holds identifiers.
fn least_by_name(name: &str) -> Option<usize> {
    let words = words(name);
    let mut tails = (0..words.len()).filter_map(|at| Some(words.get(at..)?.concat()));
    let is_detail = words.concat() == "name" || tails.any(|tail| has(DETAILS, &tail));
    match evidence(name) {
        Some(Evidence::Certain) => Some(CERTAIN_MIN),
        Some(Evidence::Possible) => Some(POSSIBLE_MIN),
        None if is_detail || is_id(name) => Some(POSSIBLE_MIN),
        None => has(NUMBERED, words.last()?).then_some(NUMBERED_MIN),
    }
}

/// Also within a longer text, such as `Ada <ada@example.org>`.
fn is_email(text: &str) -> bool {
    let Some((local, rest)) = text.split_once('@') else {
        return false;
    };
    let mut parts = rest.split(|c: char| !c.is_alphanumeric() && !".-".contains(c));
    let domain = parts.next().unwrap_or_default().trim_end_matches('.');
    let is_top_level = |end: &str| end.len() >= 2 && end.chars().all(char::is_alphabetic);
    local.ends_with(|c: char| c.is_alphanumeric() || c == '_')
        && domain
            .rsplit_once('.')
            .is_some_and(|(host, end)| !host.is_empty() && is_top_level(end))
}

/// By the check digits of ISO 13616.
fn is_iban(text: &str) -> bool {
    let Some((start, account)) = text.split_at_checked(4) else {
        return false;
    };
    let has_start = matches!(
        start.as_bytes(),
        [b'A'..=b'Z', b'A'..=b'Z', b'0'..=b'9', b'0'..=b'9']
    );
    let signs = || account.chars().chain(start.chars()).filter(|c| *c != ' ');
    let append = |rest: u32, c: char| {
        let value = c.to_digit(36)?;
        Some((rest * if value < 10 { 10 } else { 100 } + value) % 97)
    };
    has_start && (15..=34).contains(&signs().count()) && signs().try_fold(0, append) == Some(1)
}

/// The lengths of the runs of digits in a text that has only digits and `separators`.
fn digit_groups(text: &str, separators: &str) -> Option<Vec<usize>> {
    let groups = text
        .split(|c: char| separators.contains(c))
        .filter(|group| !group.is_empty());
    groups
        .map(|group| {
            group
                .bytes()
                .all(|byte| byte.is_ascii_digit())
                .then_some(group.len())
        })
        .collect()
}

/// With a country code, a leading zero, an area code in brackets, or the groups of North America. Postcodes and dates are shorter.
fn is_phone(text: &str) -> bool {
    let number = text.split_once('x').map_or(text, |(number, _extension)| number);
    let Some(groups) = digit_groups(number, "+ -./()") else {
        return false;
    };
    let is_decimal = groups.len() == 2 && number.contains('.');
    let has_prefix = number.starts_with(['+', '0', '(']) && !is_decimal;
    let is_grouped = matches!(groups.as_slice(), [3, 3, 4] | [1, 3, 3, 4]);
    (10..=15).contains(&groups.iter().sum::<usize>()) && (has_prefix || is_grouped)
}

fn is_ssn(text: &str) -> bool {
    digit_groups(text, "-").is_some_and(|groups| groups == [3, 2, 4])
}

/// By Luhn's check digit.
fn is_card(text: &str) -> bool {
    let length = digit_groups(text, " -").map_or(0, |groups| groups.iter().sum::<usize>());
    let digits = text.chars().rev().filter_map(|c| c.to_digit(10));
    let weighted = digits
        .zip([1_u32, 2].into_iter().cycle())
        .map(|(digit, weight)| digit * weight);
    (15..=16).contains(&length)
        && weighted
            .map(|value| value / 10 + value % 10)
            .sum::<u32>()
            .is_multiple_of(10)
}

/// Versions such as `10.0.1.2` are IPv4 addresses too, but rarely have a part of three digits.
fn is_ip(text: &str) -> bool {
    let is_version = digit_groups(text, ".").is_some_and(|groups| !groups.contains(&3));
    text.parse::<std::net::IpAddr>().is_ok() && !is_version
}

fn is_digest(text: &str) -> bool {
    let signs = || text.bytes().filter(|byte| *byte != b'-');
    signs().count() >= 32 && signs().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict on `count` values, in which a number of three digits replaces `#`.
    fn kind(column: &str, pattern: &str, count: usize) -> Option<&'static str> {
        let values = Vec::from_iter((100..100 + count).map(|at| pattern.replace('#', &at.to_string())));
        identifying_categories(column, &Vec::from_iter(values.iter().map(String::as_str)))
    }

    #[test]
    fn identifiers_are_recognised_by_their_form_under_any_name() {
        for (pattern, expected) in [
            ("user#@example.org", "email addresses"),
            ("Ada <ada.#@mail.example.org>", "email addresses"),
            ("+49 30 1234#", "phone numbers"),
            ("(415) #-0123", "phone numbers"),
            ("415.#.0123x12", "phone numbers"),
            ("0171 2345#", "phone numbers"),
            ("#-45-6789", "social security numbers"),
            ("192.168.0.#", "IP addresses"),
            ("123e4567-e89b-12d3-a456-426614174#", "UUIDs or hashes"),
        ] {
            for column in ["", "contact"] {
                assert_eq!(kind(column, pattern, 12), Some(expected), "{pattern}");
            }
        }
        assert!(is_iban("DE89 3704 0044 0532 0130 00") && !is_iban("DE88370400440532013000"));
        assert!(is_card("4111 1111 1111 1111") && !is_card("4111111111111112"));
    }

    #[test]
    fn a_few_addresses_count_among_other_categories() {
        let values = ["web", "shop", "phone", "fax", "a@b.org", "c@d.org", "e@f.org"];
        assert_eq!(identifying_categories("type", &values), Some("email addresses"));
        assert_eq!(identifying_categories("type", &values[..6]), None);
    }

    #[test]
    fn identifiers_are_recognised_by_their_name_in_any_form() {
        for (columns, count) in [
            ("customerID,patient_id,MRN,account_no", CERTAIN_MIN),
            (
                "Name,last_name,customer_name,student,id,Home Address,phone",
                POSSIBLE_MIN,
            ),
            ("order_id,ticket_number,uuid", NUMBERED_MIN),
        ] {
            for column in columns.split(',') {
                assert_eq!(kind(column, "#", count), Some("identifiers"), "{column}");
                assert_eq!(kind(column, "#", count - 1), None, "{column}");
            }
        }
    }

    #[test]
    fn ordinary_categories_are_not() {
        let columns = "native-country,job_title,product_category,zip,ZIP Code,product_id,store_id,product_name,customer_type,\
            email_domain,PhoneService,flight_number,TotalCharges,x0";
        for column in columns.split(',') {
            assert_eq!(kind(column, "value #", 500), None, "{column}");
        }
        for pattern in [
            "01#",
            "02#-1234",
            "#-0001",
            "2#-01-15",
            "0.123456789#",
            "10#-20000",
            "@team#",
            "size@#.5x",
        ] {
            assert_eq!(kind("x0", pattern, 500), None, "{pattern}");
        }
        assert_eq!(
            kind("product_id", "123e4567-e89b-12d3-a456-426614174#", 500),
            None
        );
    }
}
