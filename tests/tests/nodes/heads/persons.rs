//! A head campaign on datasets in which a person has several images.

use super::*;

#[test]
#[ignore = "slow: waits for windows"]
fn a_campaign_charges_each_person_once_for_all_their_images_in_both_modes() -> Result<()> {
    const PERSONS: usize = 100;
    let network = Consortium::start()?;
    create_for_patterns(&network, &["per_person = true"])?;
    for (company, options) in [(ISOLATED, ""), (TRUSTED, "--trust-models")] {
        let table = csv(&images(company, 3 * PERSONS), true)?;
        let row = |(at, line): (usize, &str)| match at {
            0 => format!("{line},patient\n"),
            _ => format!("{line},mrn-x{}\n", at % PERSONS),
        };
        fs::write(
            network.path(&format!("{company}.csv")),
            table.lines().enumerate().map(row).collect::<String>(),
        )?;
        let joined = join(&network, company, "--person patient", options)?;
        if company == TRUSTED {
            // A person who is held out has one image in the comparison, and none in training.
            let persons =
                number(&joined, "/features/records")? / 3.0 + number(&joined, "/features/held_out")?;
            ensure!((persons - PERSONS as f64).abs() < 1e-9, "{joined}");
        }
    }
    for company in COMPANIES {
        let (shown, budgets) = (finished(&network, company)?, network.ask(company, "budget")?);
        let mut steps = at(&shown, "/steps")?.as_array().into_iter().flatten();
        ensure!(steps.all(|step| step["contributors"] == 2), "{shown}");
        let spent = number(&budgets, "/budgets/0/population/epsilon_median")?;
        ensure!(
            (spent - number(&shown, "/epsilon_total")?).abs() < 1e-3,
            "{budgets}"
        );
        ensure!(
            at(&budgets, "/budgets/0/population/persons")? == PERSONS,
            "{budgets}"
        );
    }
    has_its_own_card(&network)?;
    crate::persons::lacks_outside_snapshots("mrn-x", &network.path("nodes"))
}

fn has_its_own_card(network: &Consortium) -> Result<()> {
    network.ask(TRUSTED, &format!("pull {RESULT} --out result"))?;
    let card = fs::read_to_string(network.path("result/README.md"))?;
    let base = format!("Base: `{CAMPAIGN}@1.0.0`");
    for fact in [base.as_str(), "Rounds: 3,", "ε = 8.00 at δ = 1e-6 per person"] {
        ensure!(card.contains(fact), "no '{fact}' in {card}");
    }
    let mut commands = card.split('`').filter_map(|code| code.strip_prefix("fieldmark "));
    let verify = commands.find(|line| line.starts_with("campaign verify"));
    network.ask(TRUSTED, verify.context("the card does not say how to verify")?)?;
    Ok(())
}
