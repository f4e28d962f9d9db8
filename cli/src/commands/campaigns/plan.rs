//! `campaign plan`: a rehearsal on the author's own data, and the campaign file that follows from it.

mod data;
mod file;
mod head;
mod report;
mod torchscript;

pub(super) use self::torchscript::check_trainable;
use crate::args::Global;
use crate::args::campaigns::Plan as Args;
use crate::output::Output;

/// The fraction of the largest gain that the proposed ε may lack.
const NEARLY: f64 = 0.05;

/// `campaign plan`
pub(super) fn plan(global: &Global, args: &Args, out: &Output) -> anyhow::Result<()> {
    if let Some(path) = &args.out {
        file::check_writable(path)?;
    }
    match (&args.train, &args.dataset) {
        (Some(part), Some(dataset)) => torchscript::plan(global, args, (part, dataset), out),
        _ => head::plan(global, args, out),
    }
}

/// The option with the least ε that gains nearly as much as any. `measure` returns an option's ε and gain.
fn least_epsilon<T>(options: &[T], measure: impl Fn(&T) -> (f64, f64)) -> Option<&T> {
    let gains = options.iter().map(|option| measure(option).1);
    let most = gains.fold(f64::NEG_INFINITY, f64::max);
    let enough = most - NEARLY * most.abs();
    let sufficient = options.iter().filter(|&option| measure(option).1 >= enough);
    sufficient.min_by(|&one, &other| measure(one).0.total_cmp(&measure(other).0))
}

/// The arguments of `campaign plan MODEL --companies 5 --records 200` with these further words.
#[cfg(test)]
fn parsed(words: &[&str]) -> Args {
    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }
    let start = ["plan", "hf:acme/MiniLM", "--companies", "5", "--records", "200"];
    <Line as clap::Parser>::parse_from(start.iter().chain(words).copied()).args
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_epsilon_that_gains_nearly_as_much_as_any_is_chosen() {
        let chosen = |options: &[(f64, f64)]| least_epsilon(options, |option| *option).map(|option| option.0);
        assert_eq!(chosen(&[(8.0, 0.33), (2.0, 0.2), (4.0, 0.32)]), Some(4.0));
        assert_eq!(chosen(&[(1.0, 0.1), (2.0, 0.3), (4.0, 0.4)]), Some(4.0));
        assert_eq!(chosen(&[(1.0, -0.4), (2.0, -0.1), (4.0, -0.2)]), Some(2.0));
        assert_eq!(chosen(&[]), None);
    }
}
