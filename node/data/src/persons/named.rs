//! Finds the column that identifies persons, from the header alone, so that no record decides the unit of privacy.

use fieldmark_results::{DataRefusal, Refusal};

/// The value of `--person` and `--weight` that states that there is no such column.
pub const NO_COLUMN: &str = "none";

/// Words for a person that may name a column by themselves, as well as with an identifying word.
const PERSONS: &str =
    "patient customer user person subject member client account participant employee student kunde";
/// Words for a person that count only with an identifying word.
const ROLES: &str = "cust pat emp acct usr subj kunden patienten cliente paciente usuario individual respondent applicant candidate borrower \
    cardholder policyholder subscriber beneficiary enrollee insured passenger guest visitor shopper buyer donor player learner speaker reviewer";
/// What follows a word for a person in the name of an identifier.
const IDENTIFYING: &str =
    "id ids uid uuid guid identifier no nr nbr num number nummer key code ref hash pseudonym email";
/// What may follow the whole name of an identifier.
const ENCODED: &str = "hash hashed anon anonymized anonymised masked";
/// Identifiers that name no kind of person.
const STANDALONE: &str = "mrn ssn pseudonym usubjid";
/// Identifiers that are not always unique or stable.
const WEAK: &str = "username emailaddress";
/// Names that denote a person only in a table without texts: a message has a subject, and is an email.
const ALSO_TEXTS: &str = "subject email user";
const TEXTS: &str = "text body message content question prompt input assistant sentence description";

/// Whether a name says that its column identifies persons.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// As `customer_id` does.
    Certain,
    /// As `student` does, which may also be a flag or a category.
    Possible,
}

/// The column that is named as a person's identifier. `is_input` says whether a model reads a column.
///
/// # Errors
/// Several columns are, or one has a bare name such as `student` and is no model's input.
pub fn named_person<S: AsRef<str>>(
    header: &[S],
    is_input: impl Fn(&str) -> bool,
) -> Result<Option<String>, Refusal> {
    let names = || header.iter().map(AsRef::as_ref);
    let of = |wanted| {
        Vec::from_iter(
            names()
                .filter(|name| evidence(name) == Some(wanted))
                .map(str::to_owned),
        )
    };
    let mut columns = of(Evidence::Certain);
    match columns.len() {
        0 => {}
        1 => return Ok(columns.pop()),
        _ => return Err(DataRefusal::SeveralPersons { columns }.into()),
    }
    let has_texts = header.len() <= 3 || names().any(|name| words(name).iter().any(|word| has(TEXTS, word)));
    let mut columns = of(Evidence::Possible);
    columns.retain(|name| !(is_input(name) || has_texts && has(ALSO_TEXTS, &words(name).concat())));
    match columns.as_slice() {
        [] => Ok(None),
        [column] => Err(DataRefusal::PossiblePerson {
            column: column.clone(),
        }
        .into()),
        _ => Err(DataRefusal::SeveralPersons { columns }.into()),
    }
}

/// Whether a name is, or may be, that of a person's identifier.
#[must_use]
pub fn names_person(name: &str) -> bool {
    evidence(name).is_some()
}

pub(super) fn evidence(name: &str) -> Option<Evidence> {
    let mut words = words(name.strip_prefix("attr.").unwrap_or(name));
    if words.len() > 2 && words.last().is_some_and(|word| has(ENCODED, word)) {
        words.pop();
    }
    // A flag or a count, such as `has_customer_id`.
    if words
        .first()
        .is_some_and(|word| has("has is n num count missing", word))
    {
        return None;
    }
    let whole = words.concat();
    let persons = || PERSONS.split(' ').chain(ROLES.split_whitespace());
    let is_identifier = |tail: String| {
        let is_rest = |rest: &str| {
            has(IDENTIFYING, rest) || rest.strip_prefix("unique") == Some("id") || rest == "idnumber"
        };
        has(STANDALONE, &tail)
            || persons()
                .filter_map(|person| tail.strip_prefix(person))
                .any(is_rest)
    };
    let mut tails = (0..words.len()).filter_map(|at| Some(words.get(at..)?.concat()));
    if tails.any(is_identifier) || persons().any(|person| whole.strip_prefix("id") == Some(person)) {
        return Some(Evidence::Certain);
    }
    let bare = whole.strip_suffix("name").unwrap_or(&whole);
    (has(PERSONS, bare) || has(WEAK, &whole) || whole == "email").then_some(Evidence::Possible)
}

pub(super) fn has(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|own| own == word)
}

/// The words of a name in lower case, which are separated by punctuation or by camel case. A possessive ending is dropped.
pub fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut is_after_lower = false;
    for c in name.replace("'s", "").replace("’s", "").chars() {
        if c.is_uppercase() && is_after_lower || !c.is_alphanumeric() {
            spaced.push(' ');
        }
        spaced.extend(c.to_lowercase().filter(|_| c.is_alphanumeric()));
        is_after_lower = c.is_lowercase();
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(header: &str, input: &str) -> Result<Option<String>, &'static str> {
        let header = Vec::from_iter(header.split(',').chain(["x0", "x1", "label"]));
        named_person(&header, |name| name == input).map_err(|refusal| refusal.code)
    }

    #[test]
    fn an_identifier_of_persons_is_found_however_it_is_spelled() {
        let names = "customer_id,patientID,CustomerId,Patient Nr,CLIENTNUM,userid,id_student,EmployeeNumber,customer's id,user.id,\
            hashed_member_id,customer_id_hash,attr.account_no,MRN,Kundennummer,cust-id,CUSTOMER ID,customer_unique_id";
        for name in names.split(',') {
            assert_eq!(found(name, ""), Ok(Some(name.to_owned())));
        }
    }

    #[test]
    fn other_identifiers_and_facts_about_persons_are_not() {
        let names = "id,order_id,doc_id,customer_type,customer_type_id,user_agent,is_member,num_customers,account_length,\
            has_customer_id,paid,patient_age,number_customer_calls,compat_id";
        assert_eq!(found(names, ""), Ok(None));
    }

    #[test]
    fn several_candidates_and_bare_names_need_a_statement() {
        assert_eq!(found("customer_id,account_id", ""), Err("several-persons"));
        assert_eq!(
            found("customer_id", "customer_id"),
            Ok(Some("customer_id".into()))
        );
        assert_eq!(
            found("customer_id,customer_name,email", ""),
            Ok(Some("customer_id".into()))
        );
        assert_eq!(found("student", ""), Err("possible-person"));
        assert_eq!(found("student", "student"), Ok(None));
        assert_eq!(found("subject", ""), Err("possible-person"));
        assert_eq!(found("subject,question", ""), Ok(None));
    }
}
