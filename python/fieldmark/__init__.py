"""Fieldmark: evaluate models on real-world data that never leaves its owners.

The module-level functions use the node of the default data directory, and start one if none is running:

>>> fieldmark.evaluate("till-7.csv", "digits-mlp", range=(0, 16))
model             overall  lo      hi      metric    records  score   slice:clean
digits-mlp@1.0.0  0.9...   0.8...  0.9...  accuracy  ...      0.9...  0.9...
"""

from fieldmark.evaluation import Evaluation
from fieldmark.node import Node
from fieldmark.program import FieldmarkError
from fieldmark.simulation import Study, simulate
from fieldmark.table import Table

__all__ = [
    "Evaluation",
    "FieldmarkError",
    "Node",
    "Study",
    "Table",
    "evaluate",
    "feedback",
    "invite",
    "join",
    "leaderboard",
    "predict",
    "publish",
    "pull",
    "search",
    "show",
    "simulate",
    "subscribe",
    "withdraw",
]
__version__ = "0.2.0"

_here = Node()
evaluate = _here.evaluate
feedback = _here.feedback
invite = _here.invite
join = _here.join
leaderboard = _here.leaderboard
predict = _here.predict
publish = _here.publish
pull = _here.pull
search = _here.search
show = _here.show
subscribe = _here.subscribe
withdraw = _here.withdraw
