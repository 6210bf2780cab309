"""Reads commands and files out of the manual, so that the tests run what a reader would."""

import re
import textwrap

from .folders import REPOSITORY

HEADING_OR_BLOCK = re.compile(r"^#+ (?P<heading>[^\n]+)$|^ *```(?P<language>\w*)\n(?P<code>.*?)^ *```$", re.MULTILINE | re.DOTALL)
# A command goes on after a backslash, and to the end of a here-document.
COMMAND = re.compile(r"^\$ ((?:.*\\\n)*(?:.*<< ?'?(\w+)'?.*\n(?:.*\n)*?\2$|.*))", re.MULTILINE)


def read_blocks(page: str, heading: str, language: str) -> list[str]:
    """The code blocks between a heading and the next one of any level. `page` is a path in the repository."""
    blocks = []
    current_heading = None
    for match in HEADING_OR_BLOCK.finditer((REPOSITORY / page).read_text()):
        if match["heading"]:
            current_heading = match["heading"]
        elif current_heading == heading and match["language"] == language:
            blocks.append(textwrap.dedent(match["code"]))
    assert blocks, f'{page} has no {language} block under "{heading}"'
    return blocks


def parse_commands(block: str) -> list[str]:
    """The commands of a console block, without prompts and output."""
    return [match[1] for match in COMMAND.finditer(block)]


def read_commands(page: str, heading: str) -> list[str]:
    return [command for block in read_blocks(page, heading, "console") for command in parse_commands(block)]
