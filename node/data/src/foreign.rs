//! Directories of annotations in formats that are not read. They are recognised so that `images` is not taken for a class, and so
//! that the error can name the conversion.

use std::fs;
use std::path::{Path, PathBuf};

use crate::content::{Content, extension};
use crate::error::DataError;
use crate::folder::{is_litter, set_of};

/// Most entries of a directory, and most directories, that are looked into.
const ENTRIES_MAX: usize = 256;
const DIRECTORIES_MAX: usize = 32;

/// Refuses a YOLO, Pascal VOC or Kaldi directory.
pub(crate) fn refuse(directory: &Path) -> Result<(), DataError> {
    let detail = if directory.join("wav.scp").is_file() {
        "this is a Kaldi data directory, which is not read; join wav.scp, text and segments into a metadata.csv with the \
         columns file_name, transcription, start and end (see docs/guides/model-kinds.md)"
            .to_owned()
    } else if let Some((format, load)) = box_format(directory) {
        format!(
            "this is a {format} dataset, and boxes are read only from COCO JSON; convert it with the Python package supervision, \
             and pass the JSON file:\n  \
             supervision.DetectionDataset.{load}.as_coco(\"coco/images\", \"coco/annotations.json\")"
        )
    } else {
        return Ok(());
    };
    Err(DataError::options(directory, detail))
}

/// The name of the format of the box files in a directory, in its splits or in its directories of annotations, and how to load it.
fn box_format(root: &Path) -> Option<(&'static str, &'static str)> {
    let mut directories = vec![root.to_owned()];
    for at in 0..DIRECTORIES_MAX {
        let entries = fs::read_dir(directories.get(at)?).into_iter().flatten().flatten();
        for path in entries.take(ENTRIES_MAX).map(|entry| entry.path()) {
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .to_lowercase();
            match extension(&path).as_str() {
                _ if is_litter(&name) => {}
                "xml" if start(&path).contains("<annotation") => {
                    return Some(("Pascal VOC", "from_pascal_voc(IMAGES, ANNOTATIONS)"));
                }
                "txt" if has_box(&path, at == 0) => {
                    return Some(("YOLO", "from_yolo(IMAGES, LABELS, \"data.yaml\")"));
                }
                _ if may_hold_boxes(&name) && path.is_dir() => directories.push(path),
                _ => {}
            }
        }
    }
    None
}

fn may_hold_boxes(name: &str) -> bool {
    let starts = ["label", "annotation", "voc", "obj", "xml"];
    set_of(name).is_some() || starts.iter().any(|start| name.starts_with(start))
}

/// Whether a file starts with a class and coordinates in fractions. At the top of a dataset, only its image shows that it is
/// not a table of numbers.
fn has_box(file: &Path, is_at_top: bool) -> bool {
    let start = start(file);
    let fields = Vec::from_iter(start.lines().next().unwrap_or_default().split_ascii_whitespace());
    let is_fraction = |field: &&str| field.parse::<f64>().is_ok_and(|number| number.abs() <= 1.5);
    let images: [PathBuf; 3] = ["jpg", "jpeg", "png"].map(|extension| file.with_extension(extension));
    fields.split_first().is_some_and(|(class, rest)| {
        class.parse::<f64>().is_ok() && rest.len() >= 4 && rest.iter().take(4).all(is_fraction)
    }) && (!is_at_top || images.iter().any(|image| image.is_file()))
}

fn start(file: &Path) -> String {
    let bytes = file.is_file().then(|| Content::open(file)?.start(512));
    String::from_utf8_lossy(&bytes.and_then(Result::ok).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_of_other_tools_are_refused_with_their_conversion() {
        let (yolo, voc) = (
            "0 0.5 0.5 0.2 0.1\n",
            "<?xml version=\"1.0\"?>\n<annotation></annotation>",
        );
        for (image, file, text, expected) in [
            ("images/val/a.jpg", "labels/val/a.txt", yolo, "from_yolo"),
            ("valid/images/a.jpg", "valid/labels/a.txt", yolo, "from_yolo"),
            ("a.jpg", "a.txt", yolo, "from_yolo"),
            (
                "VOC2007/JPEGImages/a.jpg",
                "VOC2007/Annotations/a.xml",
                voc,
                "from_pascal_voc",
            ),
            ("test/a.jpg", "test/a.xml", voc, "from_pascal_voc"),
            ("a.wav", "wav.scp", "a a.wav", "Kaldi"),
        ] {
            let directory = tempfile::tempdir().unwrap();
            for name in [image, file] {
                let path = directory.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let error = crate::open(directory.path()).unwrap_err().to_string();
            assert!(error.contains(expected), "{file}: {error}");
        }
    }
}
