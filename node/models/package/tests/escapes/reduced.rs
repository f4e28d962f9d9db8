//! What namespaces and the change of user prevent at the full level, and something else must at the reduced levels.

use fieldmark_supervisor::{IsolationLevel, Runner};
use rustix::process::{Pid, test_kill_process};

use super::{Fixture, package, spec, x};

/// The lowest level has the fewest layers to rely on.
const LEVEL: IsolationLevel = IsolationLevel::ReducedWithoutLandlock;

#[tokio::test]
async fn a_model_changes_no_file_and_signals_no_process_of_its_user() {
    let Some(fixture) = Fixture::start(LEVEL).await else {
        return;
    };
    let own = tempfile::tempdir().unwrap();
    let file = own.path().join("records.csv");
    std::fs::write(&file, "private").unwrap();
    let code = format!(
        "
import fcntl, os, struct, time
FILE = {file:?}
ATTEMPTS = [
    lambda: open(FILE, 'a'),
    lambda: os.open(FILE, os.O_RDONLY | os.O_TRUNC),
    lambda: os.open(FILE, os.O_ACCMODE & 3 | os.O_TRUNC),
    lambda: os.open(FILE + '.new', os.O_RDONLY | os.O_CREAT),
    lambda: os.truncate(FILE, 0),
    lambda: os.utime(FILE, (0, 0)),
    lambda: os.chmod(FILE, 0o777),
    lambda: os.mkdir(FILE + '.d'),
    lambda: os.rename(FILE, FILE + '.old'),
    lambda: os.unlink(FILE),
    lambda: fcntl.fcntl(os.pipe()[0], fcntl.F_SETOWN, os.getppid()),
    lambda: fcntl.fcntl(os.pipe()[0], 15, struct.pack('ii', 1, os.getppid())),
    lambda: time.clock_gettime(~os.getppid() << 3 | 2),
]
def works(attempt):
    try:
        attempt()
    except PermissionError:
        return 0.0
    return 1.0
def predict(model, inputs):
    return [works(attempt) for attempt in ATTEMPTS]
"
    );
    let folder = package("python", "predict.py", code.as_bytes(), "FP32");
    let worked = fixture.ask(folder.path(), x(&[0.0; 13])).await.unwrap();
    assert_eq!(worked[0].numbers(), [0.0; 13]);
    assert_eq!(std::fs::read_to_string(file).unwrap(), "private");
}

#[tokio::test]
async fn forks_end_with_their_runner() {
    let Some(fixture) = Fixture::start(LEVEL).await else {
        return;
    };
    let code = "
import os, time
def load(folder):
    return os.fork() or time.sleep(600)
def predict(child, inputs):
    return [child]
";
    let folder = package("python", "predict.py", code.as_bytes(), "FP32");
    let mut spec = spec(&fixture.builder, folder.path())
        .await
        .unwrap()
        .private(vec![x(&[0.0])]);
    spec.record_room = super::PATIENCE;
    let runner = Runner::start(&fixture.builder.config, spec).await.unwrap();
    let child = runner.infer(vec![x(&[0.0])]).await.unwrap()[0].numbers()[0];
    let child = Pid::from_raw(child.to_string().parse().unwrap()).unwrap();
    assert!(test_kill_process(child).is_ok());
    runner.shutdown().await;
    assert!(test_kill_process(child).is_err());
}

/// These functions read or run whichever system files they can see.
#[tokio::test]
async fn the_standard_library_works_although_system_files_are_visible() {
    let Some(fixture) = Fixture::start(IsolationLevel::Reduced).await else {
        return;
    };
    let code = "
import ctypes.util, getpass, mimetypes
def predict(model, inputs):
    ctypes.util.find_library('dl')
    return [float(mimetypes.guess_type('a.png')[0] == 'image/png'), float(getpass.getuser() == 'fieldmark')]
";
    let folder = package("python", "predict.py", code.as_bytes(), "FP32");
    assert_eq!(
        fixture.ask(folder.path(), x(&[0.0; 2])).await.unwrap()[0].numbers(),
        [1.0; 2]
    );
}
