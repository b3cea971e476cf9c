"""Writes docs/reference/grpc.md from the .proto files of rejoin.v1.

It reads the subset of the language that these files use, one declaration to a line.

Invariant: a line that it does not understand is an error, so nothing is left out of the page.
"""

import re
import sys
from dataclasses import dataclass, field

from pages import REPOSITORY

FOLDER = "proto/rejoin/v1"
# The files that most readers want; the others follow by name.
FIRST = ["kv", "buckets", "plugins", "inbox", "cluster", "backups"]
HEAD = f"""# gRPC API

<!-- Written by docs/site/build --write from {FOLDER}. Edit the comments there. -->

The package `rejoin.v1`, generated from the files in [`{FOLDER}`](../../{FOLDER}). Every node serves it on its client
listener, with reflection and gRPC's health service. See also [errors](../errors.md) and [roles](../security.md#tokens-and-roles).
"""

BLOCK = re.compile(r"(service|message|enum|oneof|extend) ([\w.]+) \{(\})?")
RPC = re.compile(r"(rpc) (\w+)\(([\w. ]+)\) returns \(([\w. ]+)\) \{")
FIELD = re.compile(r"((?:optional |repeated )?[\w.]+|map<\w+, \w+>) (\w+) = (\d+);")
VALUE = re.compile(r"(\w+) = (\d+);")
ACCESS = re.compile(r"option \(access\) = \{(.*)\};")
IGNORED = re.compile(r"(syntax|package|import|reserved|option) .*;")


@dataclass
class Declaration:
    kind: str
    name: str
    comment: str
    # The request and response of a method; the type and number of a field; the number of a value.
    details: tuple = ()
    children: list = field(default_factory=list)


def parse(path):
    head, _, _ = path.read_text().partition("syntax =")
    file = Declaration("file", path.name, re.sub(r"^// ?", "", head, flags=re.MULTILINE).strip())
    enclosing, comments = [file], []
    for number, whole in enumerate(path.read_text().splitlines(), start=1):
        line, slashes, comment = (part.strip() for part in whole.partition("//"))
        if slashes:
            comments.append(comment)
        if line == "}":
            enclosing.pop()
        elif declaration := declared(line, "\n".join(comments)):
            enclosing[-1].children.append(declaration)
            if line.endswith("{"):
                enclosing.append(declaration)
        elif line and not IGNORED.fullmatch(line):
            sys.exit(f"{path}:{number}: docs/site/api.py cannot read this line; teach it, or put the declaration on one line")
        if line or not slashes:
            comments = []
    return file


def declared(line, comment):
    if found := BLOCK.fullmatch(line):
        return Declaration(found[1], found[2], comment)
    if found := RPC.fullmatch(line):
        return Declaration("rpc", found[2], comment, (found[3], found[4]))
    if found := ACCESS.fullmatch(line):
        return Declaration("access", found[1], comment)
    if found := FIELD.fullmatch(line):
        return Declaration("field", found[2], comment, (found[1], found[3]))
    if found := VALUE.fullmatch(line):
        return Declaration("value", found[1], comment, (found[2],))
    return None


def prose(comment):
    """Escapes what Markdown would take for HTML, outside of backticks."""
    return re.sub(r"`[^`]*`|<", lambda found: "&lt;" if found[0] == "<" else found[0], comment)


def row(*cells):
    return "| " + " | ".join(" ".join(cell.split()).replace("|", "\\|") for cell in cells) + " |"


def linked(type_text, types):
    return re.sub(r"\w+", lambda word: f"[{word[0]}](#{word[0].lower()})" if word[0] in types else word[0], prose(type_text))


def access(rule):
    roles = " and ".join(f"`{role.lower()}`" for role in re.findall(r"BUCKET_ROLE_(\w+)", rule.name))
    needs = {
        "authenticated": "any authenticated caller",
        "any_role": "any role in the bucket",
        "role": f"{roles} in the bucket",
        "role_in_any_bucket": f"{roles} in any bucket",
        "admin": "`admin`",
    }[rule.name.partition(":")[0]]
    audited = " Audited." if "audited: true" in rule.name else ""
    users = " End users may call it." if "users: true" in rule.name else ""
    return f"Access: {needs}.{audited}{users} {prose(rule.comment)}".strip()


def service_blocks(service, types):
    yield prose(service.comment)
    for method in service.children:
        request, response = (linked(side, types) for side in method.details)
        yield f"### {service.name}.{method.name}"
        yield f"Takes {request}, returns {response}."
        yield prose(method.comment)
        yield from map(access, method.children)


def field_rows(parent, types):
    for child in parent.children:
        if child.kind == "oneof":
            yield row(f"`{child.name}`", "one of the fields marked with this name", "", prose(child.comment))
            yield from field_rows(child, types)
        elif child.kind == "field":
            choice = f" (`{parent.name}`)" if parent.kind == "oneof" else ""
            yield row(f"`{child.name}`{choice}", linked(child.details[0], types), child.details[1], prose(child.comment))


def type_blocks(declaration, types):
    yield f"### {declaration.name}"
    yield prose(declaration.comment)
    if declaration.kind == "enum":
        rows = [row(f"`{value.name}`", value.details[0], prose(value.comment)) for value in declaration.children]
        yield "\n".join(["| Value | Number | Meaning |", "|---|---|---|", *rows])
    elif rows := list(field_rows(declaration, types)):
        yield "\n".join(["| Field | Type | Number | Meaning |", "|---|---|---|---|", *rows])
    else:
        yield "No fields."


def types_in(parent):
    for child in parent.children:
        if child.kind in ("message", "enum"):
            yield child
            yield from types_in(child)


def page():
    def rank(path):
        return FIRST.index(path.stem) if path.stem in FIRST else len(FIRST), path.stem

    files = [parse(path) for path in sorted((REPOSITORY / FOLDER).glob("*.proto"), key=rank)]
    types = {declaration.name for file in files for declaration in types_in(file)}
    services = {file.name: [child for child in file.children if child.kind == "service"] for file in files}
    index = ["| Service | Methods |", "|---|---|"]
    blocks = []
    for file in files:
        blocks += [f"## {file.name}", prose(file.comment)]
        for service in services[file.name]:
            methods = (f"[{method.name}](#{(service.name + method.name).lower()})" for method in service.children)
            index.append(row(service.name, ", ".join(methods)))
            blocks += service_blocks(service, types)
        for declaration in types_in(file):
            blocks += type_blocks(declaration, types)
    return "\n\n".join(block.strip() for block in [HEAD, "\n".join(index), *blocks] if block) + "\n"
