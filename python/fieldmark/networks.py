"""Founding a public network, its defaults and aggregators, and the admission of companies."""

from collections.abc import Iterable
from typing import Literal, TypeAlias

from fieldmark.connection import Connection, Names, StrPath, options, until
from fieldmark.program import ask, several
from fieldmark.table import Row, Table, selected

Role: TypeAlias = Literal["researcher", "vendor", "company", "aggregator"]


class Networks(Connection):
    """The methods of `Node` that wrap `fieldmark init`, `network`, `trust` and `admission`."""

    def init(
        self, name: str | None = None, *, network: str | None = None, roles: Role | Iterable[Role] = (), private: bool = False
    ) -> Row:
        """Creates the data directory with new keys, and returns its `identity`. No node is started.

        Call it first to found a `network`, or to choose other `roles` than company and researcher. Only invited members can
        connect to a `private` network.
        """
        return dict(ask([*self._home, "init", *options(name=name, network=network, role=roles, private=private)]))

    def sign_defaults(
        self, committee: Names, *, endorsers: Names | None = None, addresses: Names = (), out: StrPath | None = None
    ) -> Row:
        """Signs the defaults that others adopt with `join(URL)`, as the network's founder, and returns them.

        `committee` lists the aggregators, leader first. `endorsers` admit companies, by default the founder; with an empty
        list, each series states who may report. `addresses` replace this node's as bootstrap addresses. `out` also writes the
        signed file, which a web server must serve as `/.well-known/fieldmark-network`.
        """
        named = None if endorsers is None else several(endorsers)
        words = options(committee=committee, endorsers=named, no_endorsers=named == [], address=addresses, out=out)
        return dict(self._ask("network", "sign", *words))

    def network_defaults(self) -> Row:
        """Returns the adopted defaults: the `network`, and its `founder`, `committee`, `endorsers` and `addresses`."""
        return dict(ask([*self._home, "network", "show"]))

    def list_aggregators(self) -> Table:
        """Returns the aggregators that this node knows, with their numbers of completed and aborted windows."""
        rows = self._ask("network", "aggregators")["aggregators"]
        return selected(rows, "name", "trusted", "completed", "aborted", "too_few_reports", "withheld", "identity")

    def trust(self, aggregators: Names, *, alone: bool = False) -> None:
        """Trusts aggregators, given by fingerprint or key, as one set: reports go only to committees that include all of them.

        With `alone`, each is trusted by itself, and so could read your reports with a second identity of its own.
        """
        self._ask("trust", "add", *options(alone=alone), "--", *several(aggregators))

    def request_admission(self, domain: str, *, endorser: str | None = None, wait: float | None = None) -> Row:
        """Asks an endorser, by default the network's, to admit the company that controls `domain`.

        Serve the result's `file` at its `url`, and repeat the call to see the `state`: "unverified", "pending" or "approved".
        A refusal raises an error. With `wait`, so does a request that is not approved within that many seconds.
        """

        def request() -> Row | None:
            status: Row = self._ask("admission", "request", *options(endorser=endorser), "--", domain)
            return status if wait is None or status["state"] == "approved" else None

        return until(f"the admission of {domain}", wait or 0, request)

    def list_admissions(self) -> Table:
        """Returns the requests that you have received as an endorser. Those whose `state` is "pending" await your decision."""
        return _admissions(self._ask("admission", "list")["requests"])

    def approve_admission(self, request: str) -> Row:
        """Endorses the company of a verified request, given by its domain or by the company's fingerprint."""
        return _admissions([self._ask("admission", "approve", "--", request)])[0]

    def deny_admission(self, request: str, *, reason: str | None = None) -> Row:
        """Denies a request, or revokes the endorsement if it was approved. The company sees the `reason`."""
        return _admissions([self._ask("admission", "deny", *options(reason=reason), "--", request)])[0]


def _admissions(requests: list[Row]) -> Table:
    rows = ({**row, "company": row["company"].get("name"), "identity": row["company"]["identity"]} for row in requests)
    return selected(rows, "domain", "company", "state", "detail", "requested_at_ms", "identity")
