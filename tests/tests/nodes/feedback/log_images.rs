//! `feedback log` for a table that names image files.

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, answer};

use super::{LIMIT, count, number, text};

const MANIFEST: &str = "[model]\nname = 'sky'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n\
    labels = ['night, darkness', 'day, daylight']\n[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 1, 4, 4]\n\
    [input.picture]\nmean = [0.5]\ndeviation = [0.5]\n[[output]]\nname = 'logits'\ndatatype = 'FP64'\nshape = [-1, 2]\n";
/// Without the manifest's normalisation, every image would be `day`.
const PREDICT: &str = "\
def predict(model, inputs):
    return [[-image[0][0][0], image[0][0][0]] for image in inputs['x'].tolist()]
";

#[test]
fn logged_image_files_are_stored_as_the_inputs_of_the_release() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let user = Participant::init(&programs, folder.path(), "shop", &["vendor", "company"])?;
    let (node, _) = Node::started(&user, folder.path(), &NodeOptions::default())?;
    let run = |line: &str| {
        let mut command = user.command(&Vec::from_iter(line.split(' ')));
        command.current_dir(folder.path());
        answer(&programs, command, LIMIT)
    };
    let [package, photos] = ["sky", "photos"].map(|name| folder.path().join(name));
    fs::create_dir(&package)?;
    fs::write(package.join("fieldmark.toml"), MANIFEST)?;
    fs::write(package.join("predict.py"), PREDICT)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Sky\n")?;
    run("publish ./sky")?.success()?;

    fs::create_dir(&photos)?;
    for (name, grey) in [("a", 20), ("b", 40), ("c", 200), ("d", 90)] {
        image::RgbImage::from_pixel(12, 8, image::Rgb([grey; 3])).save(photos.join(format!("{name}.png")))?;
    }
    let rows = "file,class,label\na.png,night,night\nb.png,night,Darkness\nc.png,day,day\nd.png,day,day\n";
    fs::write(photos.join("log.csv"), rows)?;
    let log = "feedback log sky photos/log.csv --inputs file --prediction class --label label";
    assert_eq!(count(&run(log)?.success()?.json()?, "/stored")?, 4);
    // The logged predictions are all correct, but the release takes `d.png` for a night.
    let evaluated = run("evaluate sky --dataset feedback:sky")?.success()?.json()?;
    ensure!(
        (number(&evaluated, "/models/0/overall/value")? - 0.75).abs() < 1e-6,
        "{evaluated}"
    );

    // Other spellings of a path name the same request.
    let absolute = format!("{}/c.png", photos.canonicalize()?.display());
    let rows = rows
        .replace("a.png", "./a.png")
        .replace("b.png", "photos/b.png")
        .replace("c.png", &absolute);
    fs::write(photos.join("log.csv"), format!("{rows}e.png,day,day\n"))?;
    let again = run(log)?.json()?;
    assert_eq!((count(&again, "/stored")?, count(&again, "/repeated")?), (0, 4));
    ensure!(
        text(&again, "/errors/0")?.contains("'e.png' was not found"),
        "{again}"
    );

    // A copy has the id of its original, which labels and erasure find by either path.
    fs::copy(photos.join("d.png"), photos.join("copy.png"))?;
    fs::write(photos.join("log.csv"), "file,class,label\ncopy.png,day,\n")?;
    run(log)?.success()?;
    run("feedback label photos/b.png day")?.success()?;
    let erased = run("feedback forget --id photos/d.png")?.success()?.json()?;
    assert_eq!(count(&erased, "/forgotten")?, 2);

    for (line, expected) in [
        ("sky photos/log.csv --inputs file", "with --prediction"),
        (
            "other photos/log.csv --inputs file --prediction class --target text",
            "--id and --time are required",
        ),
    ] {
        let refused = run(&format!("feedback log {line}"))?.success();
        ensure!(
            refused.is_err_and(|why| format!("{why:#}").contains(expected)),
            "{line}"
        );
    }
    node.stop()
}
