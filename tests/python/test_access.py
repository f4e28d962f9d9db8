"""A customer requests a restricted model, and its vendor decides."""

import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

from people import data_folder, people
from sklearn.linear_model import LogisticRegression
from test_sharing import until

import fieldmark


class Access(unittest.TestCase):
    def test_a_request_is_denied_granted_and_revoked(self) -> None:
        folder = Path(self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True)))
        vendor, acme = (fieldmark.Node(data_folder(folder / name)) for name in ("vendor", "acme"))
        rows, labels = people()
        vendor.publish(LogisticRegression().fit(rows[["y"]], labels), rows[["y"]], name="risk", access="request")
        acme.join(vendor.invite())
        self.assertTrue(until(lambda: len(acme.search("risk"))))
        self.assertIsNone(acme.license_text("risk"))
        with self.assertRaisesRegex(fieldmark.FieldmarkError, "accept"):
            acme.request_access("risk", accept_license=False)

        asked = acme.request_access("risk", accept_license=True, message="-order 4711")
        self.assertTrue(until(lambda: len(vendor.list_access("risk"))))
        seen, customer = vendor.list_access()[0], asked["customer"]
        self.assertEqual((seen["state"], seen["message"]), ("requested", "-order 4711"))
        self.assertEqual((seen["license_hash"], len(asked["license_hash"])), (asked["license_hash"], 64))
        self.assertEqual(vendor.deny_access("risk", customer, reason="unpaid")["state"], "denied")
        self.assertEqual(vendor.grant_access("risk", customer, days=0.5)["state"], "granted")
        self.assertTrue(until(lambda: acme.list_access()[0]["state"] == "granted"))
        self.assertEqual(acme.pull("risk"), "risk@1.0.0")
        self.assertEqual(vendor.revoke_access("risk", customer)["state"], "ended")
