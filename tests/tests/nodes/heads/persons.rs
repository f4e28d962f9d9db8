//! A head campaign on datasets in which a person has several images.

use super::*;

#[test]
#[ignore = "slow: waits for windows"]
fn a_campaign_charges_each_person_once_for_all_their_images_in_both_modes() -> Result<()> {
    const PERSONS: usize = 100;
    let network = Consortium::start()?;
    create_for_patterns(&network)?;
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
    crate::persons::lacks("mrn-x", &network.path("nodes"))
}
