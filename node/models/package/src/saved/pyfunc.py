"""Finds what MLflow's Python function returns for a saved model, as the manifest's `[mlflow]` records it.

It follows the wrappers in MLflow's `sklearn`, `xgboost` and `lightgbm` flavors. A signature cannot tell: MLflow infers its
outputs from `predict`, whatever `pyfunc_predict_fn` is.
"""

import json
from typing import Any

import numpy
import onnx

_DESCRIPTION_KEY = "fieldmark.conversion"
# The arguments of XGBoost's `predict` that change its result. The other flavors pass no parameters on.
_XGBOOST_PARAMS = {
    *("output_margin", "pred_leaf", "pred_contribs", "pred_interactions"),
    *("iteration_range", "base_margin", "strict_shape", "training"),
}


def as_loaded(model: Any, saved: dict[str, Any]) -> Any:
    """Returns the model as MLflow runs it. The file of an XGBoost model is a booster, whichever class saved it."""
    if not hasattr(model, "save_raw"):
        return model
    if _is_booster(saved):
        # Unlike the estimators, a booster predicts with the rounds after its best one too.
        model.set_attr(best_iteration=None)
    elif _is_classifier(saved) and _objective(model) == "binary:logitraw":
        import xgboost

        classifier = xgboost.XGBClassifier()
        classifier.load_model(model.save_raw())
        return classifier
    return model


def described(serialised: bytes, model: Any, saved: dict[str, Any]) -> bytes:
    """Adds what MLflow returns to the description of a converted model."""
    graph = onnx.load_model_from_string(serialised)
    [entry] = [entry for entry in graph.metadata_props if entry.key == _DESCRIPTION_KEY]
    description = json.loads(entry.value)
    declared = json.loads(saved["params"] or "[]") if saved["flavor"] == "xgboost" else []
    params = {param["name"]: param.get("default") for param in declared if param["name"] in _XGBOOST_PARAMS}
    is_changed = any(numpy.any(default) for default in params.values())
    predictions = "unsupported" if is_changed else _returned(model, description, saved)
    entry.value = json.dumps(description | {"mlflow": {"predictions": predictions, "params": sorted(params)}})
    return bytes(graph.SerializeToString())


def _returned(model: Any, description: dict[str, Any], saved: dict[str, Any]) -> str | None:
    """Returns None for a class or a value in the form in which any model is served."""
    labels, roles = description.get("labels"), description.get("roles", {}).values()
    is_multi_label = "independent-probabilities" in roles
    function = saved["predict_fn"] or "predict"
    if function != "predict":
        # Only these return one matrix for several labels; the others return a list of matrices.
        is_matrix = type(_last_step(model)).__name__.startswith(("OneVsRest", "ClassifierChain", "MLP", "XGB"))
        forms = {"predict_proba": "probabilities", "predict_log_proba": "log-probabilities"}
        return forms.get(function, "unsupported") if "probabilities" in roles or is_multi_label and is_matrix else "unsupported"
    if not labels:
        shapes = [output.get("tensor-spec", {}).get("shape") for output in json.loads(saved["outputs"] or "[]")]
        return "tensor" if shapes == [[-1, 1]] else None
    if type(model).__name__ == "Booster" and not _is_classifier(saved):
        objective = _objective(model)
        if objective == "multi:softmax":
            return "float-class"
        return "probabilities" if is_multi_label or objective.startswith("multi") else "probability"
    if is_multi_label:
        return "indicators"
    classes = numpy.ravel(getattr(model, "classes_", [0]))
    if isinstance(classes[0], str):
        return "string-class" if all(label.lstrip("-").isdigit() for label in labels) else None
    return {"b": "boolean-class", "f": "float-class"}.get(numpy.asarray(classes[0]).dtype.kind)


def _is_booster(saved: dict[str, Any]) -> bool:
    return str(saved["model_class"] or "Booster").endswith("Booster")


def _is_classifier(saved: dict[str, Any]) -> bool:
    return str(saved["model_class"]).endswith("Classifier")


def _objective(booster: Any) -> str:
    if hasattr(booster, "save_raw"):
        return str(json.loads(booster.save_config())["learner"]["objective"]["name"])
    return str(booster.dump_model(num_iteration=1)["objective"])


def _last_step(model: Any) -> Any:
    model = getattr(model, "best_estimator_", model)
    return _last_step(model.steps[-1][1]) if hasattr(model, "steps") else model
