"""Loads a saved model in the sandbox and writes `model.onnx`. The last line of standard error is the cause of a failure."""

import json
import sys
import types
import warnings
from pathlib import Path
from typing import Any

import onnxruntime

FOLDER = Path(__file__).parent


def load(path: Path, file_format: str) -> Any:
    if file_format == "xgboost":
        import xgboost

        return xgboost.Booster(model_file=bytearray(path.read_bytes()))
    if file_format == "lightgbm":
        import lightgbm

        return lightgbm.Booster(model_str=path.read_text())
    # Parts that were saved with different versions of scikit-learn may predict incorrectly.
    warnings.filterwarnings("error", "Trying to unpickle estimator")
    if file_format == "skops":
        from skops import io

        # The sandbox confines these types, as it does a pickle.
        return io.load(path, trusted=io.get_untrusted_types(file=path))
    import joblib

    return joblib.load(path)


def run(model: bytes, tensors: dict[str, Any]) -> list[Any]:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    return onnxruntime.InferenceSession(model, options).run(None, tensors)


def converted(order: dict[str, Any]) -> bytes:
    if order["format"] == "program":
        from fieldmark import exported

        return exported.convert(FOLDER / "model", run)
    import joblib

    from fieldmark import pyfunc
    from fieldmark.estimators import convert
    from fieldmark.graphs import ConversionError
    from fieldmark.targets import SURVIVAL, SURVIVAL_LIBRARIES

    try:
        model = load(FOLDER / "model", order["format"])
    except ModuleNotFoundError as error:
        library = str(error.name).partition(".")[0]
        cause = f"it cannot be loaded without the module '{library}', which the converter does not install"
        cause += "; save it in ONNX format with CatBoost" if library == "catboost" else ""
        raise ConversionError(SURVIVAL if library in SURVIVAL_LIBRARIES else cause) from error
    except Exception as error:
        cause = f"{type(error).__name__}: {error}".partition("\n")[0][:250]
        advice = "it may be damaged, or need your own code or another library"
        raise ConversionError(f"it cannot be loaded ({cause}); {advice}") from error
    # The sandbox allows no worker processes.
    with joblib.parallel_config("sequential"):
        try:
            saved = order["pyfunc"]
            model = pyfunc.as_loaded(model, saved) if saved else model
            graph = convert(model, run, stated=dict(order["columns"]), types=order["dtypes"])
            return pyfunc.described(graph, model, saved) if saved else graph
        except (ConversionError, MemoryError):
            raise
        except ImportError as error:
            advice = "delete `environments/converter-*` in Fieldmark's cache or data directory to reinstall it"
            raise ConversionError(f"the converter lacks a package ({error}); {advice}") from error
        except Exception as error:
            raise ConversionError(f"the converter does not support this {type(model).__name__}") from error


def main() -> str | None:
    sys.modules["fieldmark"] = types.ModuleType("fieldmark")
    sys.modules["fieldmark"].__path__ = [str(FOLDER)]
    from fieldmark.graphs import ConversionError, MissingSchemaError

    try:
        Path("model.onnx").write_bytes(converted(json.loads((FOLDER / "order.json").read_text())))
    except MissingSchemaError as error:
        return f"{error}; import it with --columns-of (see docs/reference/conversion.md)"
    except ConversionError as error:
        return str(error)
    except MemoryError:
        return "the memory limit was exceeded; raise it with --memory"
    return None


sys.exit(main())
