//! COCO's JSON files: images with boxes. The boxes are held in memory, and segmentations are skipped.

use std::collections::BTreeMap;
use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};

use fieldmark_fl::corrupt::{Corruption, Operator};
use fieldmark_fl::registry::Kind;
use fieldmark_images::Shaping;
use fieldmark_protocol::encoding::read_text;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use super::input::{Origin, entries, split, start, word};
use super::{Annotations, Decode, Header, Item, Reader, distinct, type_name};
use crate::content::{Content, extension};
use crate::error::{DataError, Location, io_error, shortened};
use crate::json_file::flattened;
use crate::{DataKind, Mapping, Object, Picture, ReadOptions, Target, View, boolean, folder, images};

pub(super) static READER: Reader = Reader {
    kind: Kind::Detection,
    data: DataKind::Pictures,
    is_certain: |path, _| !has_other_labels(path) && is_coco(path),
    is_possible: |path, _| is_coco(path),
    open,
    annotation,
    refuses: |corruption, options| match corruption {
        Corruption::Image(Operator::Occlusion) => Some("it would hide annotated objects"),
        Corruption::Image(_) => images::shaping(options.image)
            .size
            .is_none()
            .then_some("without --size it would resize the images but not their boxes"),
        _ => Some("images take only image corruptions"),
    },
};

const JSON_BYTES_MAX: u64 = 1 << 30;
/// Most JSON files of a directory that are looked into.
const FILES_MAX: usize = 16;

#[derive(Deserialize)]
struct Coco<I = Image, A = Annotation, C = Category> {
    images: Vec<I>,
    annotations: Vec<A>,
    categories: Vec<C>,
}

#[derive(Deserialize)]
struct Image {
    id: Value,
    file_name: String,
    #[serde(deserialize_with = "pixels")]
    width: usize,
    #[serde(deserialize_with = "pixels")]
    height: usize,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
struct Annotation {
    image_id: Value,
    category_id: Value,
    bbox: Bbox,
    #[serde(default)]
    iscrowd: Value,
    /// A region that counts neither way, as a crowd does. MMDetection applies it, whereas pycocotools overwrites it.
    #[serde(default)]
    ignore: Value,
    #[serde(default)]
    difficult: Value,
    score: Option<IgnoredAny>,
    /// CVAT's.
    #[serde(default, rename = "attributes", deserialize_with = "has_rotation")]
    is_rotated: bool,
}

fn has_rotation<'de, D: serde::Deserializer<'de>>(attributes: D) -> Result<bool, D::Error> {
    let rotation = Value::deserialize(attributes)?
        .get("rotation")
        .and_then(Value::as_f64);
    Ok(rotation.is_some_and(|degrees| degrees.abs() > 0.0))
}

#[derive(Deserialize)]
struct Category {
    id: Value,
    name: String,
}

#[derive(Deserialize)]
#[serde(try_from = "[f64; 4]")]
struct Bbox([f64; 4]);

impl TryFrom<[f64; 4]> for Bbox {
    type Error = &'static str;

    fn try_from(bbox @ [.., width, height]: [f64; 4]) -> Result<Self, Self::Error> {
        let is_valid = width >= 0.0 && height >= 0.0 && bbox.iter().all(|number| number.abs() < 1e6);
        is_valid
            .then_some(Self(bbox))
            .ok_or("a box has a negative size, or a coordinate beyond a million pixels")
    }
}

/// Some tools write `640.0` or `"640"`.
fn pixels<'de, D: serde::Deserializer<'de>>(value: D) -> Result<usize, D::Error> {
    let text = word(&Value::deserialize(value)?);
    let number = crate::whole_number(&text).unwrap_or(&text).parse();
    number.map_err(|_| serde::de::Error::custom("a width or height is not a whole number"))
}

fn parse<T: DeserializeOwned>(path: &Path) -> Result<serde_json::Result<T>, DataError> {
    let content = Content::text(path).map_err(|error| io_error(path, "open", error))?;
    let parsed: serde_json::Result<T> = serde_json::from_reader(BufReader::new(content.take(JSON_BYTES_MAX)));
    if parsed.as_ref().is_err_and(serde_json::Error::is_syntax) {
        // A wrong encoding is the cause, if there is one.
        Content::open(path)
            .and_then(|content| read_text(content.take(JSON_BYTES_MAX)))
            .map_err(|error| io_error(path, "read", error))?;
    }
    Ok(parsed)
}

/// A truncated file counts, so that it is refused for that reason.
fn is_coco(path: &Path) -> bool {
    files(path, &mut Vec::new()).iter().any(|file| {
        parse::<Coco<IgnoredAny, IgnoredAny, IgnoredAny>>(file)
            .is_ok_and(|parsed| parsed.err().is_none_or(|error| error.is_eof()))
    })
}

/// Whether a directory has a table, or what may be the directory of a class.
fn has_other_labels(path: &Path) -> bool {
    let is_class = |name: &str| {
        !["images", "annotations", "data"].contains(&name)
            && folder::set_of(name).is_none()
            && path.join(name).is_dir()
    };
    entries(path)
        .iter()
        .any(|name| folder::is_table(name.as_ref()) || is_class(name))
}

/// What may be the annotations: the path itself, or files in that directory, in its `annotations`, or in that of a split.
fn files(path: &Path, notes: &mut Vec<String>) -> Vec<PathBuf> {
    let inside = |place: PathBuf| {
        let all = entries(&place)
            .into_iter()
            .map(|name| place.join(name))
            .chain([place.clone()]);
        let found = all
            .filter(|file| extension(file) == "json")
            .take(FILES_MAX)
            .filter(|file| {
                let start = start(file);
                start.trim_start().starts_with('{')
                    && ["\"images\"", "\"annotations\"", "\"categories\""]
                        .iter()
                        .any(|key| start.contains(key))
            });
        Some(Vec::from_iter(found)).filter(|found| !found.is_empty())
    };
    let of_split = || {
        let names = Vec::from_iter(
            entries(path)
                .into_iter()
                .filter(|name| folder::set_of(name).is_some()),
        );
        split(path, &names, notes)
            .into_iter()
            .filter_map(inside)
            .flatten()
            .collect()
    };
    inside(path.to_owned())
        .or_else(|| inside(path.join("annotations")))
        .unwrap_or_else(of_split)
}

/// It follows from the directories that exist, so that no record decides it for the others.
fn image_directory(file: &Path) -> PathBuf {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let split = stem
        .rsplit('_')
        .next()
        .filter(|split| split.starts_with(char::is_alphanumeric))
        .unwrap_or("images");
    let is_apart = file
        .canonicalize()
        .is_ok_and(|file| file.with_file_name("").ends_with("annotations"));
    let beside = [
        format!("images/{split}"),
        "images".to_owned(),
        split.to_owned(),
        "data".to_owned(),
    ];
    let above = beside
        .iter()
        .filter(|name| is_apart || *name == split)
        .map(|name| format!("../{name}"));
    let mut places = beside
        .iter()
        .cloned()
        .chain(above)
        .map(|name| file.with_file_name(name));
    places
        .find(|place| place.is_dir())
        .unwrap_or_else(|| file.with_file_name(""))
}

fn open(path: &Path, options: &ReadOptions) -> Result<Annotations, DataError> {
    images::check_shape(path, options.image)?;
    let mut notes = Vec::new();
    let [file] = <[PathBuf; 1]>::try_from(files(path, &mut notes)).map_err(|found| {
        if let (true, Err(refusal)) = (found.is_empty(), crate::foreign::refuse(path)) {
            return refusal;
        }
        DataError::options(
            path,
            format!(
                "expected one COCO JSON file, found {}; pass the path of the one to read",
                found.len()
            ),
        )
    })?;
    let wrong = |detail: String| DataError::options(&file, detail);
    let coco: Coco = parse(&file)?.map_err(|error| {
        wrong(format!(
            "{error}; expected COCO JSON of at most 1 GiB, with images, annotations and categories"
        ))
    })?;
    let types = coco.types(&options.mapping).map_err(wrong)?;
    let mut objects = coco.objects(&types).map_err(wrong)?;
    let keys = coco.images.iter().flat_map(|image| image.others.keys().cloned());
    let names = distinct(keys.chain(["id", "file_name", "width", "height"].map(str::to_owned)));
    let (media, shaping) = (image_directory(&file), images::shaping(options.image));
    let prefix = format!("{}/", media.file_name().unwrap_or_default().display());
    notes.extend(coco.notes(options));
    let header = Header {
        names: options.mapping.header(&file, &names)?,
        declared_types: distinct(types.into_values().flatten()),
        media: Some(media),
        path: file.clone(),
        notes,
        ..Header::default()
    };
    let items = coco.images.into_iter().zip(0..).map(move |(mut image, at)| {
        let origin = Origin { path: file.as_path().into(), location: Location::Index(at) };
        let objects = objects.remove(&word(&image.id)).unwrap_or_default();
        let own = json!({"id": image.id, "file_name": image.file_name, "width": image.width, "height": image.height});
        let cells = names.iter().map(|name| flattened(image.others.remove(name).or_else(|| own.get(name).cloned()).unwrap_or_default())).collect();
        let item = Item::new(origin.clone(), cells, View::Picture(Picture::EMPTY), Some(json!(objects).to_string()));
        let name = image.file_name.replace('\\', "/");
        let name = name.strip_prefix(&prefix).unwrap_or(&name).to_owned();
        Ok(Item {
            types: distinct(objects.iter().map(|object| object.label.clone())),
            remark: objects.iter().find_map(|object| image.remark(object.bbox)),
            file: Some((name, image.decode(origin, objects, shaping))),
            ..item
        })
    });
    Ok(Annotations {
        header,
        items: Box::new(items),
    })
}

/// The type of each category id; `None` if `--label-map` drops it.
type Types = BTreeMap<String, Option<String>>;

impl Coco {
    /// What the options and the optional keys of annotations do.
    fn notes(&self, options: &ReadOptions) -> Vec<String> {
        let counted = |what: &str, has: fn(&Annotation) -> bool| {
            let count = self
                .annotations
                .iter()
                .filter(|annotation| has(annotation))
                .count();
            (count > 0).then(|| format!("{what}: {count} of {}", self.annotations.len()))
        };
        let is_federated = self
            .images
            .iter()
            .any(|image| image.others.contains_key("neg_category_ids"));
        let notes = [
            images::shaping(options.image)
                .size
                .map(|_| "boxes are resized with their images".to_owned()),
            options
                .label
                .as_ref()
                .map(|_| "--label is ignored: the labels are the categories".to_owned()),
            counted(
                "boxes marked 'ignore', which count neither way, like crowds",
                |one| flag(&one.ignore) == Some(true),
            ),
            counted("boxes marked 'difficult', which count like any others", |one| {
                flag(&one.difficult) == Some(true)
            }),
            counted(
                "boxes with a 'score', as predictions have, which count as ground truth",
                |one| one.score.is_some(),
            ),
            counted("boxes with a 'rotation', which is not applied", |one| {
                one.is_rotated
            }),
            is_federated.then(|| {
                "neg_category_ids is not applied: every image counts as annotated for all types".to_owned()
            }),
        ];
        notes.into_iter().flatten().collect()
    }

    fn types(&self, mapping: &Mapping) -> Result<Types, String> {
        let mut types = Types::new();
        for (at, Category { id, name }) in self.categories.iter().enumerate() {
            let mapped = mapping.label(name);
            let name = (mapped != Some(""))
                .then(|| type_name(mapped.unwrap_or(name)))
                .transpose();
            if types
                .insert(
                    word(id),
                    name.map_err(|detail| format!("categories[{at}]: {detail}"))?,
                )
                .is_some()
            {
                return Err(format!(
                    "categories[{at}]: its id occurs twice; give each category its own"
                ));
            }
        }
        Ok(types)
    }

    /// By the id of their image.
    fn objects(&self, types: &Types) -> Result<BTreeMap<String, Vec<Object>>, String> {
        let mut objects = BTreeMap::new();
        for (at, image) in self.images.iter().enumerate() {
            if objects.insert(word(&image.id), Vec::new()).is_some() {
                return Err(format!(
                    "images[{at}]: its id occurs twice; give each image its own"
                ));
            }
        }
        for (at, annotation) in self.annotations.iter().enumerate() {
            let wrong = |problem: &str| format!("annotations[{at}]: {problem}; correct or remove it");
            let label = types
                .get(&word(&annotation.category_id))
                .ok_or_else(|| wrong("no category has its category_id"))?;
            let list = objects
                .get_mut(&word(&annotation.image_id))
                .ok_or_else(|| wrong("no image has its image_id"))?;
            let crowd = flag(&annotation.iscrowd).ok_or_else(|| wrong("iscrowd is neither 0 nor 1"))?;
            list.extend(label.clone().map(|label| Object {
                label,
                bbox: annotation.bbox.0,
                crowd: crowd || flag(&annotation.ignore) == Some(true),
            }));
        }
        Ok(objects)
    }
}

impl Image {
    fn remark(&self, [x, y, width, height]: [f64; 4]) -> Option<&'static str> {
        let is_outside = x + width > self.width as f64 + 2.0 || y + height > self.height as f64 + 2.0;
        (is_outside || x.max(y).max(width).max(height) <= 1.0).then_some("images with a box beyond their edge or in fractions (bbox is read as x, y, width and height in pixels)")
    }

    /// Boxes are scaled with the image. In the decoder process, an image that gets another size than expected stays empty.
    fn decode(self, origin: Origin, mut objects: Vec<Object>, shaping: Shaping) -> Decode {
        Box::new(move |bytes, decoder, row| {
            let size = decoder
                .as_ref()
                .map_or(shaping, |decoder| decoder.limiting(shaping))
                .size_of((self.width, self.height));
            let picture = match decoder {
                Some(decoder) => decoder.decode(&row.record_id, bytes, shaping)?,
                None => shaping.apply(self.picture(bytes).map_err(|detail| {
                    origin.error(format!("image '{}': {detail}", shortened(&self.file_name)))
                })?),
            };
            if (picture.width, picture.height) == size {
                let factors = [
                    size.0 as f64 / self.width.max(1) as f64,
                    size.1 as f64 / self.height.max(1) as f64,
                ];
                let numbers = objects.iter_mut().flat_map(|object| &mut object.bbox);
                numbers
                    .zip(factors.iter().cycle())
                    .for_each(|(number, factor)| *number *= factor);
                (row.view, row.target) = (View::Picture(picture), Target::Class(json!(objects).to_string()));
            }
            Ok(())
        })
    }

    fn picture(&self, bytes: &[u8]) -> Result<Picture, String> {
        let found =
            fieldmark_images::decode(bytes).map_err(|error| format!("{error}; replace or remove it"))?;
        match (found.picture.width, found.picture.height) {
            _ if found.turned => Err("it has an EXIF rotation, so its boxes are ambiguous; save it as it was annotated, without that tag".to_owned()),
            size if size == (self.width, self.height) => Ok(found.picture),
            (width, height) => Err(format!("it has {width} × {height} pixels, but was annotated at {} × {}; use the annotated image", self.width, self.height)),
        }
    }
}

fn flag(value: &Value) -> Option<bool> {
    boolean(&value.to_string()).or(value.is_null().then_some(false))
}

/// Objects have COCO's `bbox`, or the corners in a `box` as in predictions.
fn annotation(label: &Value) -> Result<String, String> {
    let object = |value: &Value| {
        let [left, top, right, bottom] =
            ["xmin", "ymin", "xmax", "ymax"].map(|corner| value.get("box")?.get(corner)?.as_f64());
        let Bbox(bbox) = match value.get("bbox") {
            Some(bbox) => Bbox::deserialize(bbox).ok()?,
            None => [left?, top?, right? - left?, bottom? - top?].try_into().ok()?,
        };
        let crowd = value
            .get("crowd")
            .or(value.get("iscrowd"))
            .map_or(Some(false), flag)?;
        Some(Object {
            label: type_name(value.get("label")?.as_str()?).ok()?,
            bbox,
            crowd,
        })
    };
    let objects: Option<Vec<Object>> = label
        .as_array()
        .and_then(|list| list.iter().map(object).collect());
    Ok(json!(objects.ok_or("expected a list of objects, each with a label and either bbox [x, y, width, height] or box {xmin, ymin, xmax, ymax}")?).to_string())
}

#[cfg(test)]
mod tests {
    use fieldmark_images::sample::{Format, encode, photo};

    use super::*;
    use crate::annotated::tests::{refused, sources, written};

    const COCO: &str = r#"{"categories": [{"id": 1, "name": "cat"}, {"id": 5, "name": "dog"}],
        "images": [{"id": 7, "file_name": "a.bmp", "width": 40, "height": 20}, {"id": 8, "file_name": "a.bmp", "width": 40, "height": 20}],
        "annotations": [{"image_id": 7, "category_id": 5, "bbox": [2, 4, 6, 8], "iscrowd": 1}]}"#;

    fn dataset(file: &str, image: &str, text: &str) -> tempfile::TempDir {
        let folder = written(&[(file, text), (image, "")]);
        std::fs::write(
            folder.path().join(image),
            encode(&photo(40, 20), Format::Bmp).unwrap(),
        )
        .unwrap();
        folder
    }

    #[test]
    fn boxes_are_resized_with_their_images_in_every_layout() {
        let mut options = ReadOptions::default();
        (options.image.width, options.image.height) = (Some(20), Some(40));
        let expected = annotation(
            &json!([{"label": "dog", "crowd": true, "box": {"xmin": 1, "ymin": 8, "xmax": 4, "ymax": 24}}]),
        )
        .unwrap();
        for (file, image) in [
            ("a.json", "a.bmp"),
            ("a.json", "images/a.bmp"),
            ("annotations/instances_val2017.json", "val2017/a.bmp"),
            ("test/_annotations.coco.json", "test/a.bmp"),
        ] {
            let folder = dataset(file, image, COCO);
            let file = crate::open_with(folder.path(), &options).unwrap();
            assert_eq!(file.declared_types(), ["cat", "dog"]);
            assert_eq!(
                Vec::from_iter(sources(file).iter().map(|source| source.target.to_string())),
                [&expected, "[]"]
            );
        }
    }

    #[test]
    fn a_file_saved_on_windows_is_read_alike() {
        let saved = format!(
            "\u{feff}{}",
            COCO.replace("40", "40.0").replace("a.bmp", r"images\\a.bmp")
        );
        let [plain, saved] = [COCO, &saved].map(|text| {
            sources(crate::open(dataset("a.json", "images/a.bmp", text).path()).unwrap()).remove(0)
        });
        assert_eq!((plain.target, plain.views), (saved.target, saved.views));
    }

    #[test]
    fn an_ignored_box_counts_like_a_crowd() {
        let ignored = COCO.replace("\"iscrowd\": 1", "\"iscrowd\": 0, \"ignore\": 1");
        let [crowd, ignored] = [COCO, &ignored].map(|text| {
            sources(crate::open(dataset("a.json", "a.bmp", text).path()).unwrap())
                .remove(0)
                .target
        });
        assert_eq!(crowd, ignored);
    }

    #[test]
    fn annotations_that_do_not_fit_are_refused() {
        for (from, to, expected) in [
            ("40", "80", "row 1: image 'a.bmp': it has 40 × 20 pixels"),
            ("6, 8", "-6, 8", "million pixels at line 3"),
            ("1}]}", "1", "at line 3"),
            ("_id\": 5", "_id\": 2", "annotations[0]: no category"),
            ("_id\": 7", "_id\": 2", "annotations[0]: no image"),
        ] {
            refused(
                dataset("a.json", "a.bmp", &COCO.replace(from, to)).path(),
                &ReadOptions::default(),
                expected,
            );
        }
    }
}
