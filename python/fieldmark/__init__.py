"""Fieldmark: evaluate models on real-world data that never leaves its owners.

The module-level functions use the node of the default data directory, and start one if none is running:

>>> fieldmark.evaluate("till-7.csv", "digits-mlp", range=(0, 16))
model             overall  lo      hi      metric    records  score   slice:clean
digits-mlp@1.0.0  0.9...   0.8...  0.9...  accuracy  ...      0.9...  0.9...
"""

from fieldmark.evaluation import Evaluation
from fieldmark.node import Node
from fieldmark.program import FieldmarkError
from fieldmark.refitting import Refit
from fieldmark.serving import Server
from fieldmark.simulation import Study, simulate
from fieldmark.table import Table
from fieldmark.traffic import TrafficReport

__all__ = [
    "Evaluation",
    "FieldmarkError",
    "Node",
    "Refit",
    "Server",
    "Study",
    "Table",
    "TrafficReport",
    "add_dataset",
    "approve_admission",
    "audit",
    "budgets",
    "check_traffic",
    "create_campaign",
    "create_challenge",
    "create_series",
    "deny_access",
    "deny_admission",
    "evaluate",
    "export_traffic",
    "feedback",
    "findings",
    "grant_access",
    "improve",
    "init",
    "invite",
    "join",
    "join_campaign",
    "join_series",
    "leaderboard",
    "leave_challenge",
    "leave_series",
    "license_text",
    "limit_budget",
    "list_access",
    "list_admissions",
    "list_aggregators",
    "list_challenges",
    "list_datasets",
    "list_reports",
    "list_series",
    "log",
    "model_index",
    "network_defaults",
    "new_challenge",
    "own_scores",
    "plan_campaign",
    "plan_challenge",
    "predict",
    "proof",
    "publish",
    "publisher",
    "pull",
    "rank",
    "refit",
    "remove_dataset",
    "report_series",
    "request_access",
    "request_admission",
    "results",
    "revoke_access",
    "search",
    "serve",
    "show",
    "show_campaign",
    "show_traffic",
    "sign_defaults",
    "simulate",
    "site",
    "stop_challenge",
    "stop_series",
    "subscribe",
    "task",
    "tasks",
    "trust",
    "verdicts",
    "verify",
    "verify_audit",
    "verify_campaign",
    "withdraw",
]
__version__ = "0.7.0"

_here = Node()
add_dataset = _here.add_dataset
approve_admission = _here.approve_admission
audit = _here.audit
budgets = _here.budgets
check_traffic = _here.check_traffic
create_campaign = _here.create_campaign
create_challenge = _here.create_challenge
create_series = _here.create_series
deny_access = _here.deny_access
deny_admission = _here.deny_admission
evaluate = _here.evaluate
export_traffic = _here.export_traffic
feedback = _here.feedback
findings = _here.findings
grant_access = _here.grant_access
improve = _here.improve
init = _here.init
invite = _here.invite
join = _here.join
join_campaign = _here.join_campaign
join_series = _here.join_series
leaderboard = _here.leaderboard
leave_challenge = _here.leave_challenge
leave_series = _here.leave_series
license_text = _here.license_text
limit_budget = _here.limit_budget
list_access = _here.list_access
list_admissions = _here.list_admissions
list_aggregators = _here.list_aggregators
list_challenges = _here.list_challenges
list_datasets = _here.list_datasets
list_reports = _here.list_reports
list_series = _here.list_series
log = _here.log
model_index = _here.model_index
network_defaults = _here.network_defaults
new_challenge = _here.new_challenge
own_scores = _here.own_scores
plan_campaign = _here.plan_campaign
plan_challenge = _here.plan_challenge
predict = _here.predict
proof = _here.proof
publish = _here.publish
publisher = _here.publisher
pull = _here.pull
rank = _here.rank
refit = _here.refit
remove_dataset = _here.remove_dataset
report_series = _here.report_series
request_access = _here.request_access
request_admission = _here.request_admission
results = _here.results
revoke_access = _here.revoke_access
search = _here.search
serve = _here.serve
show = _here.show
show_campaign = _here.show_campaign
show_traffic = _here.show_traffic
sign_defaults = _here.sign_defaults
site = _here.site
stop_challenge = _here.stop_challenge
stop_series = _here.stop_series
subscribe = _here.subscribe
task = _here.task
tasks = _here.tasks
trust = _here.trust
verdicts = _here.verdicts
verify = _here.verify
verify_audit = _here.verify_audit
verify_campaign = _here.verify_campaign
withdraw = _here.withdraw
