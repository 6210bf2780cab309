"""Where the tests keep their files."""

import os
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
ROOT = REPOSITORY / (os.environ.get("PLATFORMS_DIR") or Path(os.environ.get("CARGO_TARGET_DIR", "target"), "platforms"))
TOOLS = ROOT / "tools"
SANDBOXES = ROOT / "sandboxes"

# Each sandbox has its own folders at these paths.
HOME = Path("/var/lib/home")
RELEASE = Path("/var/lib/release")
BIN = HOME / "bin"
LOGS = Path("/var/log")
