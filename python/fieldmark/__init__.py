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
    "audit",
    "deny_access",
    "evaluate",
    "feedback",
    "grant_access",
    "invite",
    "join",
    "leaderboard",
    "license_text",
    "list_access",
    "log",
    "predict",
    "proof",
    "publish",
    "publisher",
    "pull",
    "request_access",
    "revoke_access",
    "search",
    "show",
    "simulate",
    "subscribe",
    "task",
    "tasks",
    "verify",
    "verify_audit",
    "withdraw",
]
__version__ = "0.4.0"

_here = Node()
audit = _here.audit
deny_access = _here.deny_access
evaluate = _here.evaluate
feedback = _here.feedback
grant_access = _here.grant_access
invite = _here.invite
join = _here.join
leaderboard = _here.leaderboard
license_text = _here.license_text
list_access = _here.list_access
log = _here.log
predict = _here.predict
proof = _here.proof
publish = _here.publish
pull = _here.pull
request_access = _here.request_access
revoke_access = _here.revoke_access
search = _here.search
show = _here.show
publisher = _here.publisher
tasks = _here.tasks
task = _here.task
subscribe = _here.subscribe
verify = _here.verify
verify_audit = _here.verify_audit
withdraw = _here.withdraw
