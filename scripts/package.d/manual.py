"""Manual pages, made from the program's own help."""

import re
import time

from archive import Item, gzipped
from program import ask


def pages(program, version, epoch):
    """The page of each command, as files of a package."""
    open_commands = [()]
    while open_commands:
        words = open_commands.pop()
        help_text = ask(program, *words, "--help")
        about, sections = read(help_text)
        listed = [name for name, _ in sections.get("Commands", [])]
        open_commands += [(*words, name) for name in listed if name.islower() and name != "help"]
        name = "-".join(("holdfast", *words))
        yield Item(f"/usr/share/man/man1/{name}.1.gz", gzipped(page(name, about, sections, version, epoch).encode()))


def read(help_text):
    """The paragraphs before the first section, and the terms of each section with their descriptions."""
    about, sections, items = [], {}, None
    for line in help_text.splitlines():
        text = line.strip()
        if found := re.fullmatch(r"([A-Z][a-z]+):( .*)?", line):
            items = sections.setdefault(found[1], [])
            if found[2]:
                items.append((found[2].strip(), []))
        elif items is None:
            about.append(text)
        elif re.match(r" {2,6}\S", line):
            term, _, rest = text.partition("  ")
            items.append((term, [rest.strip()] if rest else []))
        elif items:
            items[-1][1].append(text)
    return "\n".join(about).strip().split("\n\n"), sections


def page(name, about, sections, version, epoch):
    date = time.strftime("%Y-%m-%d", time.gmtime(epoch))
    lines = [f'.TH {name.upper()} 1 {date} "holdfast {version}"', ".SH NAME", f"{plain(name)} \\- {plain(about[0])}"]
    # A line with only a long URL cannot be justified.
    lines += [".ad l", ".SH SYNOPSIS", *(f".B {plain(usage)}" for usage, _ in sections.pop("Usage", []))]
    if about[1:]:
        lines += [".SH DESCRIPTION", *"\n.PP\n".join(map(plain, about[1:])).splitlines()]
    common = sections.pop("Common", [])
    if name == "holdfast":
        sections["Options of every command"] = common
    for title, items in sections.items():
        lines.append(f".SH {title.upper()}")
        for term, description in items:
            if title == "Commands" and not term.islower():
                lines.append(f".SS {plain(term)}")
                continue
            lines += [".TP", f".B {plain(term)}"]
            text = "\n".join(description).strip()
            lines += [plain(line) if line else ".IP" for line in re.sub(r"\n(?=- )", "\n\n", text).splitlines()]
    if name != "holdfast":
        lines += [".SH SEE ALSO", ".BR holdfast (1)", "has the options of every command."]
    return "\n".join(lines) + "\n"


def plain(text):
    """Text as it is, not as commands of the formatter."""
    text = text.replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq")
    return "\n".join(f"\\&{line}" if line.startswith(".") else line for line in text.splitlines())
