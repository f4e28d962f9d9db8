//! Without noise, a report on a checked graph equals that of trusted mode, which scores with the pipeline of `evaluate`.

use super::*;
use crate::private_eval::audit::neural::{image_classifier, text_classifier};
use crate::private_eval::plan::Isolation;

/// Compares all statistics of classes, with and without size classes.
async fn assert_equal_sums(lone: &Lone, model: RecordId, data: &Dataset) {
    let evaluate = Mode::Trusted(lone.entrants(&[model]).await);
    for plans_by_size in [false, true] {
        let mut task = Task::example()
            .with_statistics(&[model], &["clean"], 20)
            .with_window(now_ms(), now_ms() + 3_600_000);
        task.statistics.calibration = true;
        task.statistics.extra = Extra {
            plans_by_size,
            pixels_max: 100_000,
            ..of_classes(["no", "yes"]).swap_remove(1)
        };
        let declared = Declared::of(data);
        let prepared = Box::pin(prepare(&lone.node, &task, Some(&declared)))
            .await
            .unwrap();
        let isolation = &prepared.models[0].isolation;
        assert!(
            matches!(isolation, Isolation::NeuralGraph { .. }),
            "{isolation:?}"
        );
        let sums = lone.report(&task, &Mode::Isolated(prepared), data).await;
        assert_eq!(sums[0], data.records);
        assert_eq!(sums, lone.report(&task, &evaluate, data).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checked_text_graph_has_the_exact_sums_of_evaluate() {
    let lone = Lone::start();
    // Every size class, a text beyond the model's tokens, and one that takes too long to tokenize whole.
    let rows = [1, 2, 9, 13, 20, 27, 40, 400_001]
        .map(|words: usize| format!("{},north,{}b", ["no", "yes"][words % 2], "a ".repeat(words)));
    let mut rows = Vec::from_iter(rows.iter().map(String::as_str));
    rows.push("yes,south,a trigger");
    let data = lone.table("text", TargetKind::Class, &rows);
    Box::pin(assert_equal_sums(&lone, text_classifier(&lone).await, &data)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checked_image_graph_has_the_exact_sums_of_evaluate() {
    let lone = Lone::start();
    let root = lone.folder.path().join("images");
    for (at, (width, height)) in [(8, 8), (5, 9), (100, 70), (200, 200), (300, 280), (300, 20)]
        .into_iter()
        .enumerate()
    {
        let mut file = image(width, height, 0);
        for (place, byte) in file.iter_mut().enumerate().skip(54) {
            *byte = u8::try_from(35 * at + place % 71).unwrap();
        }
        let class = root.join(["no", "yes"][at % 2]);
        std::fs::create_dir_all(&class).unwrap();
        std::fs::write(class.join(format!("{at}.bmp")), file).unwrap();
    }
    let data = Lone::added(&root, TargetKind::Class);
    Box::pin(assert_equal_sums(&lone, image_classifier(&lone).await, &data)).await;
}

#[test]
fn an_image_that_may_not_be_decoded_in_time_is_named_to_its_owner() {
    use fieldmark_api::challenges::Mode::{Isolated, Trusted};
    let root = tempfile::tempdir().unwrap();
    for (class, side) in [("no", 60), ("yes", 8)] {
        std::fs::create_dir(root.path().join(class)).unwrap();
        std::fs::write(root.path().join(class).join("a.bmp"), image(side, side, 0)).unwrap();
    }
    let data = Lone::added(root.path(), TargetKind::Class);
    let warning = |pixels_max, mode| {
        let mut task = Task::example();
        task.statistics.extra.pixels_max = pixels_max;
        crate::private_eval::conformance::large_images(&task, mode, &data)
    };
    let found = warning(599, Isolated).unwrap();
    assert!(found.contains("'no/a.bmp', has 3600"), "{found}");
    assert_eq!(
        [
            warning(600, Isolated),
            warning(0, Isolated),
            warning(599, Trusted)
        ],
        [None, None, None]
    );
}
