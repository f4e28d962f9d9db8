//! The files of an exported page.
//!
//! All but `index.html` and the service worker have a hash of their content in their path. So no cache can mix two
//! exports, and a new one costs a phone only what has changed.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fieldmark_package::{Package, place};
use fieldmark_protocol::manifest::CARD_FILE;
use fieldmark_protocol::release::Release;
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::draft::entries;
use crate::error::write;
use crate::npm::{ONNX_RUNTIME, TOKENIZERS};
use crate::page::Page;
use crate::{Description, ExportError, tokens};

/// From here on a model is large for phones: it is long in coming, and their browsers end pages of a few times as much.
pub const PHONE_BYTES: u64 = 100 << 20;
/// Largest model: a third of WebAssembly's memory.
const BYTES_MAX: u64 = (4 << 30) / 3;
/// Digits of a hash in a name.
const HASH_DIGITS: usize = 12;
/// How the files of a package begin that go wherever the model goes.
const TERMS: [&str; 4] = ["LICENSE", "LICENCE", "NOTICE", "COPYING"];
/// A small JPEG, by which the page sees whether the browser decodes as Fieldmark does.
const PHOTO: &[u8] = include_bytes!("../page/photo.jpg");

macro_rules! embedded {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../page/", $name)))),*] };
}
const SCRIPTS: &[(&str, &str)] = embedded![
    "start.js",
    "app.js",
    "answers.js",
    "decode.js",
    "engine.js",
    "form.js",
    "picture.js",
    "store.js",
    "tensors.js",
    "style.css",
    "icon.svg"
];
const TEXT_SCRIPTS: &[(&str, &str)] = embedded!["text.js", "words.js", "unicode.js"];

/// That a browser can run the model, as far as is known before anything is fetched or started. `bytes` is its size.
///
/// # Errors
/// [`ExportError`] with the cause and what there is instead.
pub fn check(package: &Package, release: &Release, bytes: u64) -> Result<(), ExportError> {
    if bytes > BYTES_MAX {
        let (mib, mib_max) = (bytes >> 20, BYTES_MAX >> 20);
        return Err(ExportError::Large { mib, mib_max });
    }
    let mut tensors = release.inputs.iter().chain(&release.outputs);
    match tensors.find(|tensor| tensor.datatype == "BF16") {
        Some(tensor) => Err(ExportError::Datatype(tensor.name.clone())),
        None => tokens::check(package),
    }
}

/// Folders in the cache with the libraries of a page.
#[derive(Debug)]
pub struct Libraries {
    runtime: PathBuf,
    tokenizers: Option<PathBuf>,
}

impl Libraries {
    /// Those that a package needs; see [`crate::npm::Library::ensure`].
    ///
    /// # Errors
    /// As there.
    pub fn ensure(package: &Package, cache: &Path, tarballs: Option<&Path>) -> Result<Self, ExportError> {
        let tokenizer = package.manifest().tokenizer.as_ref();
        Ok(Self {
            runtime: ONNX_RUNTIME.ensure(cache, tarballs)?,
            tokenizers: tokenizer
                .map(|_| TOKENIZERS.ensure(cache, tarballs))
                .transpose()?,
        })
    }
}

/// What a page is made of.
#[derive(Debug)]
pub struct Site<'a> {
    pub package: &'a Package,
    pub release: &'a Release,
    /// The model as one ONNX file.
    pub onnx: &'a Path,
    pub description: &'a Description,
    pub libraries: &'a Libraries,
}

impl Site<'_> {
    /// Writes all files into `folder`, and returns the name of the one with the scripts in it.
    ///
    /// # Errors
    /// [`ExportError::Io`].
    pub fn write(&self, folder: &Path) -> Result<String, ExportError> {
        let mut scripts = self.scripts()?;
        let mut more = json!({
            "files": self.large(folder)?,
            "scripts": scripts.iter().map(|(name, _)| *name).collect::<Vec<_>>(),
            "photo": self.description.takes_pictures().then(photo),
        });
        if let (Some(more), Value::Object(own)) = (more.as_object_mut(), json!(self.description)) {
            more.extend(own);
        }
        scripts.push(("model.json", more.to_string()));
        let licences = self.licences()?;
        let card = read(&self.package.folder().join(CARD_FILE))?;
        let page = Page {
            release: self.release,
            card: &card,
            licences: &licences,
        };
        let mut hasher = Sha256::new();
        hasher.update(page.html("").as_bytes());
        for (_, content) in &scripts {
            hasher.update(content.as_bytes());
        }
        let name = format!("page-{}", short(hasher));
        for (file, content) in &scripts {
            write(&folder.join(&name).join(file), content)?;
        }
        for (file, content) in &licences {
            write(&folder.join("licences").join(file), content)?;
        }
        write(&folder.join("model-card.md"), &card)?;
        write(&folder.join("worker.js"), include_str!("../page/worker.js"))?;
        write(&folder.join("index.html"), page.html(&name))?;
        Ok(name)
    }

    /// The small files, by name.
    fn scripts(&self) -> Result<Vec<(&'static str, String)>, ExportError> {
        let owned = |(name, content): &(&'static str, &str)| (*name, (*content).to_owned());
        let mut scripts: Vec<_> = SCRIPTS.iter().map(owned).collect();
        for name in ["ort.js", "ort-wasm.js"] {
            scripts.push((name, read(&self.libraries.runtime.join(name))?));
        }
        if let Some(library) = &self.libraries.tokenizers {
            scripts.extend(TEXT_SCRIPTS.iter().map(owned));
            scripts.push(("tokenizers.js", read(&library.join("tokenizers.js"))?));
        }
        // By this a phone puts the page on its home screen.
        let icons = json!([{ "src": "icon.svg", "sizes": "any", "type": "image/svg+xml" }]);
        let app =
            json!({ "name": self.release.name, "start_url": "../", "display": "standalone", "icons": icons });
        scripts.push(("app.json", app.to_string()));
        Ok(scripts)
    }

    /// Copies the large files, and says where they are.
    fn large(&self, folder: &Path) -> Result<Map<String, Value>, ExportError> {
        let mut sources = vec![
            ("runtime", "wasm", self.libraries.runtime.join("ort.wasm")),
            ("model", "onnx", self.onnx.to_owned()),
        ];
        let tokenizer = self.package.manifest().tokenizer.iter();
        sources.extend(
            tokenizer.map(|tokenizer| ("tokenizer", "json", self.package.folder().join(&tokenizer.file))),
        );
        let copy = |(role, ending, source): (&str, &str, PathBuf)| {
            let (hash, size) = hashed(&source).map_err(ExportError::io(&source))?;
            let path = format!("{role}-{hash}.{ending}");
            let target = folder.join(&path);
            place::copy(&source, &target).map_err(ExportError::io(&target))?;
            Ok((role.to_owned(), json!({ "path": path, "size": size })))
        };
        sources.into_iter().map(copy).collect()
    }

    /// The terms of the model and of all that the page brings along, by the names of their files.
    fn licences(&self) -> Result<Vec<(String, String)>, ExportError> {
        let mut all = terms(self.package)?;
        let own = |name: &str, text: &str| (format!("{name}.txt"), text.to_owned());
        all.push(own(
            "onnxruntime-web",
            include_str!("../page/onnxruntime-web.txt"),
        ));
        if let Some(library) = &self.libraries.tokenizers {
            all.push(own("huggingface-tokenizers", &read(&library.join("LICENSE"))?));
        }
        all.push(own("fieldmark", include_str!("../../../../LICENSE-MIT")));
        Ok(all)
    }
}

/// The package's own files of licences and notices, with the names that they get.
pub(crate) fn terms(package: &Package) -> Result<Vec<(String, String)>, ExportError> {
    let folder = package.folder();
    let names = entries(folder).map_err(ExportError::io(folder))?;
    let is_terms = |name: &&String| {
        TERMS.iter().any(|start| name.to_uppercase().starts_with(start)) && folder.join(name).is_file()
    };
    let named = |name: &String| Ok((format!("model-{name}"), read(&folder.join(name))?));
    names.iter().filter(is_terms).map(named).collect()
}

fn read(path: &Path) -> Result<String, ExportError> {
    let bytes = fs::read(path).map_err(ExportError::io(path))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The start of a file's SHA-256, which browsers can check, and its bytes.
fn hashed(path: &Path) -> io::Result<(String, usize)> {
    let (mut file, mut hasher, mut size) = (BufReader::new(File::open(path)?), Sha256::new(), 0);
    loop {
        let piece = file.fill_buf()?;
        let length = piece.len();
        if length == 0 {
            return Ok((short(hasher), size));
        }
        hasher.update(piece);
        file.consume(length);
        size += length;
    }
}

fn short(hasher: Sha256) -> String {
    hex::encode(hasher.finalize()).chars().take(HASH_DIGITS).collect()
}

fn photo() -> Value {
    let decoded = fieldmark_images::decode(PHOTO).expect("the embedded photo is a JPEG");
    let pixels = decoded.picture.colour().bytes;
    json!({ "file": BASE64_STANDARD.encode(PHOTO), "pixels": BASE64_STANDARD.encode(pixels) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_no_browser_loads_is_refused() {
        let package =
            Package::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../demo/assets/logistic"))
                .unwrap();
        let mut release = package.hash().unwrap();
        assert!(check(&package, &release, 1 << 30).is_ok());
        let refused = check(&package, &release, 3 << 29).unwrap_err().to_string();
        assert!(
            refused.contains("1536 MiB") && refused.contains("model compress"),
            "{refused}"
        );
        release.outputs[0].datatype = "BF16".to_owned();
        assert!(matches!(
            check(&package, &release, 1),
            Err(ExportError::Datatype(_))
        ));
    }
}
