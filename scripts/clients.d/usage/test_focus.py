"""The validator of the FinOps Foundation finds no fault in an export."""

import csv
import re
import subprocess
import sys
import sysconfig
from decimal import Decimal
from pathlib import Path

from conftest import FORMULA, holdfast

# The optional parts of the specification that the export has.
PARTS = "USAGE_MEASUREMENT_SUPPORTED,SUB_ACCOUNT_SUPPORTED,REGION_SUPPORTED,TAGGING_SUPPORTED"


def failed_rules(file: Path) -> set[str]:
    command = [sys.executable, "-m", "focus_validator.main", "--data-file", str(file), "--validate-version", "1.2"]
    command += ["--block-download", "--applicability-criteria", PARTS]
    # It looks for its list of currencies below the working directory.
    done = subprocess.run(command, cwd=sysconfig.get_path("purelib"), capture_output=True, text=True)
    assert done.returncode == 0 and "BilledCost-C-003-M: PASS" in done.stdout, done.stdout + done.stderr
    return set(re.findall(r"(\S+): FAIL", done.stdout))


def test_the_validator_passes_the_export(tmp_path: Path) -> None:
    file = tmp_path / "focus.csv"
    # The validator takes only text in ASCII.
    rows = [word for tenant in ("web", "agents", "huge", FORMULA) for word in ("--tenant", tenant)]
    holdfast("usage", "export", "--format", "focus", "--to", file, *rows)
    # InvoiceId-C-003-C wants either this rule (a charge of an invoice) or its opposite, so every file fails one of them.
    assert failed_rules(file) == {"InvoiceId-C-005-C"}

    with file.open(newline="") as lines:
        billed = sum(Decimal(line["BilledCost"]) for line in csv.DictReader(lines))
    assert billed == Decimal(holdfast("usage", "report", *rows)["lines"][0]["cost"])

    wrong = tmp_path / "wrong.csv"
    wrong.write_text(file.read_text().replace(",Usage,", ",Use,"))
    assert "ConsumedQuantity-C-004-C" in failed_rules(wrong)
