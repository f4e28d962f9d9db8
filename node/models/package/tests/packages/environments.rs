//! Environments built in the sandbox by pip, from a wheel that the test makes and an index that is a folder.
//!
//! What pip is told comes from the user's environment variables, so each test runs its part in a copy of this program
//! with its own.

#![expect(clippy::unwrap_used, reason = "a test that panics is a test that fails")]

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use fieldmark_package::python::{EnvironmentError, Environments, Interpreter, Lock};
use fieldmark_package::{PackageError, Progress, RunnerBuilder, pack};
use fieldmark_supervisor::SupervisorConfig;
use fieldmark_tensors::{Datatype, Tensor};

/// Names the folder in which the second process works.
const FOLDER: &str = "FIELDMARK_ENVIRONMENTS_FOLDER";

/// A wheel of one module that multiplies by three; returns its SHA-256.
fn wheel(folder: &Path) -> String {
    let path = folder.join("tiny_factor-1.0-py3-none-any.whl");
    let mut archive = zip::ZipWriter::new(std::fs::File::create(&path).unwrap());
    let info = "tiny_factor-1.0.dist-info";
    for (name, content) in [
        ("tiny_factor/__init__.py".to_owned(), "FACTOR = 3\n"),
        (
            format!("{info}/METADATA"),
            "Metadata-Version: 2.1\nName: tiny-factor\nVersion: 1.0\n",
        ),
        (
            format!("{info}/WHEEL"),
            "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        ),
        (format!("{info}/RECORD"), ""),
    ] {
        archive
            .start_file(name, zip::write::SimpleFileOptions::default())
            .unwrap();
        archive.write_all(content.as_bytes()).unwrap();
    }
    archive.finish().unwrap();
    use sha2::Digest as _;
    let digest = sha2::Sha256::digest(std::fs::read(path).unwrap());
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn package(folder: &Path, version: &str, digest: &str) -> PathBuf {
    let package = folder.join(format!("package-{version}"));
    std::fs::create_dir_all(&package).unwrap();
    let manifest = format!(
        "[model]\nname = \"factor\"\nversion = \"{version}\"\nruntime = \"python\"\nartifact = \"predict.py\"\n\
         [[input]]\nname = \"x\"\ndatatype = \"FP32\"\nshape = [-1]\n\
         [[output]]\nname = \"y\"\ndatatype = \"FP64\"\nshape = [-1]\n"
    );
    let predict = "import tiny_factor\n\n\ndef predict(model, inputs):\n    \
                   return {'y': [value * tiny_factor.FACTOR for value in inputs['x'].tolist()]}\n";
    for (file, content) in [
        ("fieldmark.toml", manifest.as_str()),
        ("predict.py", predict),
        ("README.md", "---\nlicense: mit\n---\n# Factor\n"),
        (
            "requirements.txt",
            &format!("tiny-factor==1.0 \\\n    --hash=sha256:{digest}\n"),
        ),
    ] {
        std::fs::write(package.join(file), content).unwrap();
    }
    package
}

/// Runs a test of this file once more, with an index that is a folder, and says whether this is that second run.
fn in_a_process_of_its_own(test: &str) -> Option<PathBuf> {
    in_a_process_with(test, &[])
}

fn in_a_process_with(test: &str, variables: &[(&str, &str)]) -> Option<PathBuf> {
    if let Some(folder) = std::env::var_os(FOLDER) {
        return Some(PathBuf::from(folder));
    }
    let folder = tempfile::tempdir().unwrap();
    // Started as root, the builder is another user by the time it reads the index.
    std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    let status = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &format!("environments::{test}"), "--nocapture"])
        .env("PIP_NO_INDEX", "1")
        .env("PIP_FIND_LINKS", folder.path())
        .env(FOLDER, folder.path())
        .envs(variables.iter().copied())
        .status()
        .unwrap();
    assert!(status.success(), "{test}");
    None
}

fn builder(folder: &Path) -> (RunnerBuilder, Arc<Mutex<Vec<String>>>) {
    let mut builder = RunnerBuilder::new(
        folder.join("home"),
        SupervisorConfig::beside_current_exe().unwrap(),
    );
    let said = Arc::new(Mutex::new(Vec::new()));
    let heard = Arc::clone(&said);
    builder.progress = Progress::new(move |line| heard.lock().unwrap().push(line.to_owned()));
    (builder, said)
}

#[tokio::test]
async fn an_environment_is_built_in_the_sandbox_once_for_equal_locks() {
    let Some(folder) = in_a_process_of_its_own("an_environment_is_built_in_the_sandbox_once_for_equal_locks")
    else {
        return;
    };
    let digest = wheel(&folder);
    let (builder, said) = builder(&folder);
    let (first, second) = (
        package(&folder, "1.0.0", &digest),
        package(&folder, "2.0.0", &digest),
    );
    // What a killed build left is no obstacle.
    let lock = Lock::parse(&std::fs::read_to_string(first.join("requirements.txt")).unwrap()).unwrap();
    let id = Environments::id(&lock, &Interpreter::find(Path::new("python3")).unwrap());
    let environments = folder.join("home/environments");
    std::fs::create_dir_all(environments.join(format!(".{id}/packages/half"))).unwrap();

    let packed = pack(&first, &builder).await.unwrap();
    assert_eq!(packed.trial.outputs, ["y FP64 [1]"]);
    assert!(environments.join(&id).join("tiny_factor/__init__.py").is_file());
    assert!(!environments.join(&id).join("half").exists() && !environments.join(format!(".{id}")).exists());
    let lines = said.lock().unwrap().len();
    assert!(lines > 0, "pip says what it does");
    pack(&second, &builder).await.unwrap();
    assert_eq!(
        said.lock().unwrap().len(),
        lines,
        "nothing is built for an equal lock"
    );

    let release = fieldmark_package::Package::read(&first).unwrap().hash().unwrap();
    let spec = builder
        .prepare(&release, fieldmark_package::Source::Folder(&first))
        .await
        .unwrap();
    let runner = fieldmark_supervisor::Runner::start(&builder.config, spec)
        .await
        .unwrap();
    let answer = runner
        .infer(vec![Tensor::fp32("x", [2], &[1.0, 2.5])])
        .await
        .unwrap();
    assert_eq!(
        (answer[0].datatype, answer[0].numbers()),
        (Datatype::Fp64, vec![3.0, 7.5])
    );
    runner.shutdown().await;
}

#[tokio::test]
async fn a_refused_proxy_password_is_sent_once_and_never_by_pip() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = format!("http://me:expired@{}", listener.local_addr().unwrap());
    let requests = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&requests);
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut lines = BufReader::new(&client).lines().map_while(Result::ok);
            assert!(lines.any(|line| line.is_empty()));
            *counted.lock().unwrap() += 1;
            client.write_all(b"HTTP/1.1 407 No\r\n\r\n").unwrap();
        }
    });
    let variables = [
        ("PIP_NO_INDEX", "0"),
        ("PIP_INDEX_URL", "https://index.invalid/simple"),
        ("PIP_CONFIG_FILE", "/dev/null"),
        ("ALL_PROXY", &proxy),
        ("https_proxy", &proxy),
    ];
    let test = "a_refused_proxy_password_is_sent_once_and_never_by_pip";
    let Some(folder) = in_a_process_with(test, &variables) else {
        assert_eq!(*requests.lock().unwrap(), 1);
        return;
    };
    let (builder, _) = builder(&folder);
    let package = package(&folder, "1.0.0", &"0".repeat(64));
    for _ in 0..2 {
        let error = pack(&package, &builder).await.unwrap_err();
        assert!(
            matches!(error, PackageError::Environment(EnvironmentError::ProxyPassword)),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_file_with_another_hash_is_not_installed_and_nothing_is_left() {
    let Some(folder) =
        in_a_process_of_its_own("a_file_with_another_hash_is_not_installed_and_nothing_is_left")
    else {
        return;
    };
    wheel(&folder);
    let (builder, _) = builder(&folder);
    let package = package(&folder, "1.0.0", &"0".repeat(64));
    let error = pack(&package, &builder).await.unwrap_err();
    assert!(
        matches!(error, PackageError::Environment(EnvironmentError::Pip(_))),
        "{error}"
    );
    assert!(error.to_string().to_lowercase().contains("hash"), "{error}");
    let left = std::fs::read_dir(folder.join("home/environments")).unwrap();
    assert!(
        left.flatten()
            .all(|entry| entry.path().extension().is_some_and(|ending| ending == "lock"))
    );
}
