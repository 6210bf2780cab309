"""DuckDB reads the exported files, and its sums equal those of `usage report`."""

from decimal import Decimal
from pathlib import Path

import duckdb
import pytest
from conftest import BACKSLASHES, FORMULA, LARGEST, holdfast, reported

SUMS = ["requests", "tokens", "input_tokens", "output_tokens"]
# Without the types, DuckDB would guess floats, which round.
READERS = {
    "jsonl": "read_json(?, sample_size = -1)",
    "csv": "read_csv(?, types = {'cost': 'DECIMAL(38, 6)', 'tokens': 'HUGEINT'})",
}


@pytest.mark.parametrize("form", READERS)
def test_the_sums_of_a_file_are_those_of_the_report(form: str, tmp_path: Path) -> None:
    file = tmp_path / f"usage.{form}"
    exported = holdfast("usage", "export", "--to", file)
    sums = ", ".join(f"coalesce(sum({name}::HUGEINT), 0)" for name in SUMS)
    query = f"""SELECT tenant, model, labels::JSON ->> 'cost-centre', coalesce(sum(cost::DECIMAL(38, 6)), 0), {sums}
                FROM {READERS[form]} WHERE requests IS NOT NULL OR cost IS NOT NULL GROUP BY ALL"""
    found = {line[:3]: line[3:] for line in duckdb.execute(query, [str(file)]).fetchall()}

    def written(text: str | None, is_cell: bool) -> str | None:
        """In CSV, a formula has a `'` where a spreadsheet would begin a cell."""
        if form == "csv" and text == FORMULA:
            return "'" * is_cell + FORMULA.replace(";", ";'")
        return text

    wanted = {
        (written(tenant, True), model, written(centre, False)): (Decimal(line["cost"]), *(line[name] for name in SUMS))
        for (tenant, model, centre), line in reported("tenant", "model", "cost-centre").items()
    }
    assert found == wanted
    assert found["huge", None, None][:3] == (Decimal(LARGEST) / 10**6, 1, LARGEST)
    assert found[BACKSLASHES, None, BACKSLASHES][0] == Decimal("0.0015")
    assert all(found["web", "large", "4711"]), "the gateway's rows have every sum"
    numbers = duckdb.execute(f"SELECT count(*), max(number) FROM {READERS[form]}", [str(file)]).fetchone()
    assert numbers == (exported["rows"], exported["rows"])
