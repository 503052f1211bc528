"""The store keeps findings as text, so the check reads root keys from the findings of any release."""

import snapkit
from snapkit.findings import Finding
from snapkit.investigate.fleet.backup_metadata import Backup
from snapkit.investigate.fleet.missing_root_keys import missing_keys, needs_kms
from tests.support import samples


def test_a_key_in_a_kms_is_not_missing():
    wrapped = {"Provider": "awskms", "ProviderID": "awskms", "WrappedDataEncryptionKey": {"Ciphertext": b"sealed"}}
    variables = [{"Namespace": "shop", "Path": key, "KeyID": key} for key in ("in-kms", "lost")]
    data = samples.archive({"root_keys": [{"KeyID": "in-kms", "WrappedKeys": [wrapped]}], "variables": variables})
    backup = Backup("a.snap", "a.snap", findings=snapkit.verify(data).finding_list)
    assert (needs_kms(backup), missing_keys(backup)) == (True, ["lost"])


def test_a_stored_finding_about_a_kms_is_recognised():
    message = "1 variable needs it. The key is wrapped by awskms."
    stored = Finding("refs.variable-key", "warning", "table variables, root key k1", message, "")
    backup = Backup("a.snap", "a.snap", findings=(stored,))
    assert (needs_kms(backup), missing_keys(backup)) == (True, [])
