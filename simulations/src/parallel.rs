//! Independent jobs on many cores, with results in the order of the jobs: the same on one thread as
//! on many, because no job sees another and nothing depends on which ends first.

use std::sync::Mutex;

/// Runs `job` on every item, on at most `threads` threads at a time (0: one per core).
///
/// # Errors
/// The error of the first job, in their order, that failed.
pub(crate) fn map<I: Iterator + Send, T: Send, E: Send>(
    items: I,
    threads: usize,
    job: impl Fn(I::Item) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let threads = match threads {
        0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        threads => threads,
    };
    let jobs = items.size_hint().1.unwrap_or(usize::MAX);
    let (items, done) = (Mutex::new(items.enumerate()), Mutex::new(Vec::new()));
    let next = || items.lock().ok()?.next();
    std::thread::scope(|scope| {
        for _ in 0..threads.min(jobs) {
            scope.spawn(|| {
                while let Some((at, item)) = next() {
                    let result = job(item);
                    // A poisoned lock means that another job panicked; the scope passes that on.
                    if let Ok(mut done) = done.lock() {
                        done.push((at, result));
                    }
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap_or_default();
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_stand_in_the_order_of_the_jobs() {
        for threads in [1, 2, 7] {
            let squares = map(0..50_usize, threads, |at| Ok::<_, ()>(at * at)).unwrap();
            assert_eq!(squares, (0..50).map(|at| at * at).collect::<Vec<_>>());
        }
        assert_eq!(map(0..0_usize, 3, Ok::<_, ()>).unwrap(), Vec::<usize>::new());
    }

    #[test]
    fn the_first_failure_is_the_one_reported() {
        let failed = map(0..9_usize, 3, |at| if at % 4 == 3 { Err(at) } else { Ok(at) });
        assert_eq!(failed, Err(3));
    }
}
