"""Finds the commands, flags, settings and variables that a binary takes. Starts no node."""

import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

from nodes import execute, require


def command_names(binary: Path) -> set[str]:
    return set(from_help(binary, [], set()))


def from_help(binary: Path, path: list[str], inherited: set[str]) -> Iterator[str]:
    command = " ".join(["rejoin", *path])
    yield f"command {command}"
    text = execute(binary, *path, "--help").stdout
    yield from (f"variable {name}" for name in re.findall(r"(?:\[env:\s+|^  )(REJOIN_\w+)", text, re.MULTILINE))
    sections = dict(re.findall(r"^(\w[\w ]*):\n((?:(?: .*)?\n)*)", text, re.MULTILINE))
    arguments = re.findall(r"^  [<\[]\w", sections.get("Arguments", ""), re.MULTILINE)
    yield from (f"argument {command} {index + 1}" for index in range(len(arguments)))
    flags = set()
    for option in re.split(r"^(?=  -\w, --|      --)", text.partition("\nExamples:")[0], flags=re.MULTILINE)[1:]:
        spellings = re.findall(r"--?[\w-]+", re.split(r"(?<=\w)[ \n]", option, maxsplit=1)[0])
        flags |= set(spellings) - inherited
        values = re.findall(r"^\s+- ([\w-]+)(?::|$)", option, re.MULTILINE)
        for listed in re.findall(r"\[possible\s+values:(.*?)\]", option, re.DOTALL):
            values += re.findall(r"[\w-]+", listed)
        if spellings[-1] not in inherited:
            yield from (f"value {command} {spellings[-1]} {value}" for value in values)
    yield from (f"flag {command} {flag}" for flag in flags)
    for below in re.findall(r"^  ([a-z][\w-]*)", sections.get("Commands", ""), re.MULTILINE):
        if below != "help":
            yield from from_help(binary, [*path, below], inherited or flags)


def setting_names(binary: Path) -> set[str]:
    with tempfile.TemporaryDirectory(prefix="rejoin-names-") as folder:
        file = Path(folder) / "node.toml"

        def check(more: str = "", variables: dict[str, str] | None = None) -> tuple[int, str]:
            file.write_text(f'node = "n1"\ndata = "data"\nseeds = ["127.0.0.1:1"]\ninsecure = true\n{more}\n')
            done = execute(binary, "serve", "--check", "--config", str(file), cwd=Path(folder), variables=variables)
            return done.returncode, done.stderr if done.returncode else done.stdout

        def fields(header: str) -> list[str]:
            listed = check(f"{header}\nunheard_of = 1")[1].partition("`unheard_of`, expected")[2]
            require(listed, f"an unknown setting under {header!r} is no longer refused with a list of the known ones")
            return re.findall(r"`(\w+)`", listed.partition(" for key")[0])

        plain = check()
        require(plain[0] == 0, plain[1])
        tables = ("access", "otlp", "tls")
        keys = [key for key in fields("") if key not in tables]
        keys += [f"{table}.{key}" for table in tables for key in fields(f"[{table}]")]
        names = {f"setting {key}" for key in keys} | {f"setting members.{key}" for key in fields("[[members]]")}
        for key in keys:
            variable = "REJOIN_" + key.replace("access.audit", "audit").replace(".", "_").upper()
            # Whether it is accepted or refused, a variable that is read changes the outcome.
            if check(variables={variable: "?"}) != plain:
                names.add(f"variable {variable}")
        return names
