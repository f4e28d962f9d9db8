//! What the name of a column says about its content. Case, spaces and punctuation do not matter.

use fieldmark_node_data::{LabelGroup, label_names};

use crate::metric::lower_is_better;

/// The meaning of a column, by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Id,
    /// A row number, as pandas saves it.
    Row,
    /// Some other identifier, such as `ticket_id`.
    OtherId,
    /// A column that `--person` or `--weight` names.
    Sampling,
    Text,
    Target,
    /// Names the model of the row.
    Model,
    /// Names the metric of the row.
    MetricName,
    /// Names the task of the row. Each task may number its records from the start.
    Task,
    /// Like a task, but it may also describe a response, as an error category does.
    Group,
    Repetition,
    /// A configuration of the model, such as its temperature.
    Setting,
    /// Describes a record, because `--attributes` says so, or other columns are named as the predictions.
    Attribute,
    /// Describes a record or a response without scoring it, such as latency.
    Detail,
    Prediction,
    /// The predicted probability of a class, which also depends on the cells.
    Probability,
    /// Lists of probabilities, whose entries have become columns.
    Unpacked,
    /// Scores of a named metric, such as `f1` or `gpt2_f1`.
    Metric,
    /// Unknown; usually the name of a model.
    Other,
}

/// Whole names, separated by spaces.
const NAMES: [(Role, &str); 11] = [
    (Role::Id, "exampleid itemid record key"),
    (Role::Row, "index unnamed0 row rowid idx nr no number"),
    (Role::OtherId, "qid uid uuid"),
    (
        Role::Text,
        "text input question prompt sentence content query message userinput",
    ),
    (
        Role::Model,
        "model modelname modelid modell modèle modelo modello",
    ),
    (Role::MetricName, "metric metricname scorer"),
    (Role::Task, "task taskname dataset datasetname benchmark"),
    (
        Role::Group,
        "subtask subset subject suite split fold category domain topic language lang section slice",
    ),
    (
        Role::Repetition,
        "repetition repeat rep epoch trial attempt seed run runid iteration sample sampleindex",
    ),
    (
        Role::Setting,
        "temperature temp topp topk maxtokens shots nshot numfewshot system llm provider engine method pipeline \
         variant version config configuration checkpoint quantization quantisation template promptname \
         promptversion prompttemplate strategy experiment",
    ),
    (
        Role::Detail,
        "mean average avg total sum difference diff delta weight level age year date timestamp context contexts \
         retrievedcontexts tokensin tokensout predictionscore confidencescore",
    ),
];

/// Last words of the names of details, as in `gpt2_latency`.
const DETAILS: &str = "latency duration time seconds ms cost price usd tokens length len words chars count error \
    confidence probability proba prob logprob difficulty note notes comment comments reason reasoning explanation";

/// Last words of the details that describe a record, and not a response.
pub(super) const RECORD_DETAILS: &str = "level age year difficulty price";

/// Words in the names of columns that may state whether a response was correct.
pub(super) const OUTCOMES: &str = "wrong incorrect error err fail failed failure status outcome verdict residual loss ok hit miss \
    mistake misclassified judge judgement judgment";

/// Last words of the names of predictions, as in `gpt2_answer`.
const PREDICTIONS: &str =
    "prediction predictions predicted pred response output completion generation answer label class";
const BARE_PREDICTIONS: &str = "ypred yhat predictedlabel predictedclass predictedanswer predlabel modelanswer \
    modeloutput modelresponse actualoutput predictionlabel";

/// Words that mark a prediction anywhere in a name, as in `y_pred_xgb`.
const PREDICTED: &str = "pred preds predict predicted prediction predictions ypred yhat";
/// Last words of the names of responses.
pub(super) const OUTPUTS: &str =
    "response output completion generation answer modelanswer modeloutput modelresponse actualoutput";
/// Last words of the names of details that can be predicted, and of columns that only describe a prediction.
const AMOUNTS: &str = "price cost usd duration count length";
const ABOUT_PREDICTION: &str = "date timestamp at lower upper low high std version status horizon step hour day week month \
    year source type threshold interval residual diff";
/// Words that relate something to the time of a prediction, as in `days_since_prediction`.
const RELATIONS: &str = "since until at";

/// Names that say that a column holds scores, but not of which metric.
const GENERIC: &str = "score scores correct iscorrect accuracy acc exactmatch right result";

const METRICS: &str = "score scores correct iscorrect accuracy acc accnorm exactmatch em match result pass passed \
    success grade rating reward f1 precision recall bleu bleu1 bleu2 bleu3 bleu4 chrf meteor comet rouge rouge1 rouge2 \
    rougel rougelsum bertscore mrr ndcg hitrate iou dice similarity semanticsimilarity faithfulness relevance \
    relevancy answerrelevancy answerrelevance answercorrectness answersimilarity contextprecision contextrecall \
    contextrelevancy contextrelevance contextentityrecall contextutilization contextualprecision contextualrecall \
    contextualrelevancy factualcorrectness correctness groundedness coherence fluency helpfulness completeness \
    conciseness consistency harmlessness factuality";

/// The metric in the name of a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MetricName {
    pub(super) name: String,
    /// Whether the name has nothing else, so that it does not name a model.
    pub(super) is_bare: bool,
}

pub(super) fn words(name: &str) -> Vec<String> {
    let words = name.split(|c: char| !c.is_alphanumeric() && c != '@');
    words
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

/// A name in lower case, without spaces and punctuation.
pub(super) fn plain(name: &str) -> String {
    words(name).concat()
}

pub(super) fn is_in(list: &str, name: &str) -> bool {
    list.split(' ').any(|known| known == name)
}

/// Whether a name says that a column holds scores, but not of which metric.
pub(super) fn is_generic(name: &str) -> bool {
    is_in(GENERIC, &plain(name))
}

/// Whether a name says that a column holds predictions, but not of which model.
pub(super) fn is_bare_prediction(name: &str) -> bool {
    let name = plain(name);
    is_in(PREDICTIONS, &name) || is_in(BARE_PREDICTIONS, &name)
}

/// Whether a word of a name says that something is predicted.
pub(super) fn says_predicted(name: &str) -> bool {
    let is_marked = |word: &String| is_in(PREDICTED, word.trim_end_matches(char::is_numeric));
    words(name).iter().any(is_marked) || is_in(PREDICTED, &plain(name))
}

/// Whether a column with this name and [`role`] holds predictions, whatever its values.
pub(super) fn is_named_prediction(name: &str, role: Role) -> bool {
    let words = words(name);
    let last = words.last().map_or("", String::as_str);
    says_predicted(name)
        && match role {
            Role::Prediction | Role::Other => {
                let is_related = |pair: &[String]| matches!(pair, [one, next] if is_in(RELATIONS, one) && is_in(PREDICTED, next));
                !is_in(ABOUT_PREDICTION, last) && !words.windows(2).any(is_related)
            }
            Role::Detail => is_in(AMOUNTS, last) && !name.to_lowercase().contains("prediction"),
            _ => false,
        }
}

/// The role of a column, and its metric if it has one. `requested` counts as the name of a metric.
pub(super) fn role(name: &str, requested: Option<&str>) -> (Role, Option<MetricName>) {
    let (words, whole) = (words(name), plain(name));
    let requested = requested.map(plain);
    let last = words.last().map_or("", String::as_str);
    let metric = metric(name, &words, requested.as_deref());
    let role = if requested.as_ref() == Some(&whole) {
        Role::Metric
    } else if matches!(name, "" | "#") {
        Role::Row
    } else if fieldmark_node_data::id_column(std::slice::from_ref(&whole)).is_some() {
        Role::Id
    } else if !label_names(&[&whole], &[LabelGroup::Scores, LabelGroup::Explicit]).is_empty() {
        Role::Target
    } else if let Some((role, _)) = NAMES.iter().find(|(_, names)| is_in(names, &whole)) {
        *role
    } else if last == "id" {
        Role::OtherId
    } else if is_in(DETAILS, last) {
        Role::Detail
    } else if is_in(PREDICTIONS, last) || is_bare_prediction(name) {
        Role::Prediction
    } else if metric.is_some() {
        Role::Metric
    } else if words
        .first()
        .is_some_and(|first| first.starts_with("pred") && is_in(PREDICTIONS, first))
    {
        Role::Prediction
    } else {
        Role::Other
    };
    (role, metric.filter(|_| role == Role::Metric))
}

/// The longest metric that a name ends or begins with.
fn metric(name: &str, words: &[String], requested: Option<&str>) -> Option<MetricName> {
    let is_metric = |words: &[String]| {
        let whole = words.concat();
        // `ndcg@10` and `f1_score` are variants of a known name.
        let base = whole.split('@').next().unwrap_or_default();
        let stem = base.strip_suffix("score").unwrap_or(base);
        requested == Some(&whole) || is_in(METRICS, base) || is_in(METRICS, stem) || lower_is_better(stem)
    };
    // Ragas appends parameters: `rouge_score(mode=fmeasure)`.
    let before_parameters = name.split_once('(').filter(|(_, rest)| rest.contains('='));
    if is_metric(words) || before_parameters.is_some_and(|(base, _)| is_metric(&self::words(base))) {
        return Some(MetricName {
            name: name.to_owned(),
            is_bare: true,
        });
    }
    let ends = (1..words.len()).filter_map(|at| words.get(at..));
    let starts = (1..words.len()).rev().filter_map(|at| words.get(..at));
    let found = ends.chain(starts).find(|part| is_metric(part))?;
    Some(MetricName {
        name: found.join("_"),
        is_bare: false,
    })
}

/// Whether the id of a row says that it summarises the rows above.
pub(super) fn is_summary(id: &str) -> bool {
    const SUMMARIES: &str = "total totals grandtotal sum mean average avg overall accuracy summe gesamt mittelwert \
        durchschnitt moyenne promedio";
    is_in(SUMMARIES, &plain(id))
}
