"""Reads the public names of the four clients from their sources.

Needs none of their toolchains. Except for Python, it relies on the layout that each language's formatter gives.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path


def client_names(root: Path) -> set[str]:
    return {
        *(f"python {name}" for name in python_names(root / "clients/python/src")),
        *(f"typescript {name}" for name in typescript_names(root / "clients/typescript/src")),
        *(f"go {name}" for name in go_names(root / "clients/go/rejoin")),
        *(f"rust {name}" for name in rust_names(root)),
    }


def python_names(source: Path) -> Iterator[str]:
    def statements(module: str) -> list[ast.stmt]:
        path = source / module.replace(".", "/")
        files = [file for file in (path.with_suffix(".py"), path / "__init__.py") if file.exists()]
        return ast.parse(files[0].read_text()).body if files else []

    def defined(statement: ast.stmt) -> str:
        match statement:
            case ast.ClassDef(name=name) | ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                return name
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                return name
        return "_"

    def resolve(module: str, name: str, path: str) -> Iterator[str]:
        for statement in statements(module):
            if defined(statement) == name:
                yield from describe(module, statement, path)
            elif isinstance(statement, ast.ImportFrom):
                for alias in statement.names:
                    if (alias.asname or alias.name) == name:
                        yield from resolve(statement.module or "", alias.name, path)

    def describe(module: str, statement: ast.stmt, path: str) -> Iterator[str]:
        yield path
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
            for argument in statement.args.args + statement.args.kwonlyargs:
                if argument.arg not in ("self", "cls"):
                    yield f"{path}({argument.arg})"
            match statement.args.kwarg:
                case ast.arg(annotation=ast.Subscript(value=ast.Name(id="Unpack"), slice=ast.Name(id=options))):
                    yield from (f"{path}({name[1:]})" for name in resolve(module, options, "") if name)
        elif isinstance(statement, ast.ClassDef):
            for base in statement.bases:
                if isinstance(base, ast.Name):
                    yield from resolve(module, base.id, path)
            for member in statement.body:
                if not defined(member).startswith("_"):
                    yield from describe(module, member, f"{path}.{defined(member)}")
            for name in re.findall(r"^\s+self\.([a-z]\w*)(?::[^=\n]+)? = ", ast.unparse(statement), re.MULTILINE):
                yield f"{path}.{name}"

    for module in ("rejoin", "rejoin.aio"):
        for statement in statements(module):
            if isinstance(statement, ast.Assign) and defined(statement) == "__all__":
                for name in ast.literal_eval(statement.value):
                    yield from resolve(module, name, f"{module}.{name}")


def typescript_names(source: Path) -> Iterator[str]:
    internal = re.compile(r"/\*\*(?:(?!\*/).)*@internal.*?\*/\s*", re.DOTALL)
    modules = {file.stem: internal.sub("private ", file.read_text()) for file in source.glob("*.ts")}

    def exported(module: str) -> Iterator[str]:
        text = modules.get(module, "")
        yield from re.findall(
            r"^export (?:abstract |async )?(?:class|const|function|interface|type) (\w+)", text, re.MULTILINE
        )
        for names in re.findall(r"^export (?:type )?\{(.*?)\}", text, re.MULTILINE | re.DOTALL):
            yield from re.findall(r"(\w+)\s*(?:,|$)", names)
        for other in re.findall(r'^export \* from "\./(.+)\.[jt]s"', text, re.MULTILINE):
            yield from exported(other)

    def members(name: str, entry: str) -> Iterator[str]:
        declaration = re.compile(
            rf"^(?:export )?(?:abstract )?(?:class|interface) {name}\b([^\n]*)\n((?:(?:  [^\n]*)?\n)*)", re.MULTILINE
        )
        found = next(filter(None, map(declaration.search, [modules[entry], *modules.values()])), None)
        if found:
            yield from re.findall(
                r"^  (?:(?:abstract|async|get|override|readonly|static) )*\*?(?!constructor)(\w+)\??[(<:]",
                found[2],
                re.MULTILINE,
            )
            for base in re.findall(r"\w+", re.sub(r"<.*?>", "", found[1]).partition(" extends ")[2]):
                yield from members(base, entry)

    for entry in ("node", "web", "testing"):
        for name in exported(entry):
            yield f"{entry} {name}"
            yield from (f"{entry} {name}.{member}" for member in members(name, entry))


def go_names(package: Path) -> Iterator[str]:
    text = "".join(file.read_text() for file in sorted(package.glob("*.go")) if not file.stem.endswith("_test"))
    yield from re.findall(r"^(?:func|type|var|const) ([A-Z]\w*)", text, re.MULTILINE)
    for receiver, method in re.findall(r"^func \(\w* ?\*?([A-Z]\w*)\) ([A-Z]\w*)", text, re.MULTILINE):
        yield f"{receiver}.{method}"
    for group in re.findall(r"^(?:type|var|const) \(\n(.*?)^\)", text, re.MULTILINE | re.DOTALL):
        yield from re.findall(r"^\t([A-Z]\w*)", group, re.MULTILINE)
    for name, body in re.findall(r"^type ([A-Z]\w*) (?:struct|interface) \{\n(.*?)^\}", text, re.MULTILINE | re.DOTALL):
        for fields in re.findall(r"^\t(\w+(?:, \w+)*)", body, re.MULTILINE):
            yield from (f"{name}.{field}" for field in fields.split(", ") if field[0].isupper())


def rust_names(root: Path) -> Iterator[str]:
    def read(file: Path) -> str:
        return file.read_text() if file.exists() else ""

    def items(path: str, text: str, folder: Path) -> Iterator[str]:
        kinds = "const fn|async fn|const|enum|fn|mod|static|struct|trait|type"
        yield from (f"{path}::{name}" for name in re.findall(rf"^pub (?:{kinds}) (\w+)", text, re.MULTILINE))
        for used in re.findall(r"^pub use ([^;]*);", text, re.MULTILINE):
            yield from (f"{path}::{name}" for name in re.findall(r"(\w+|\*)\s*(?:[,}]|$)", used))
        for name in re.findall(r"^pub mod (\w+);", text, re.MULTILINE):
            yield from items(
                f"{path}::{name}", read(folder / f"{name}.rs") + read(folder / name / "mod.rs"), folder / name
            )
        for name, body in re.findall(r"^pub mod (\w+) \{\n(.*?)^\}", text, re.MULTILINE | re.DOTALL):
            yield from items(f"{path}::{name}", re.sub(r"^    ", "", body, flags=re.MULTILINE), folder / name)

    source = root / "src/client/src"
    paths = list(items("rejoin_client", read(source / "lib.rs"), source))
    yield from paths
    public = {path.rpartition("::")[2] for path in paths}
    text = "".join(file.read_text() for file in sorted(source.rglob("*.rs")))
    # A macro that is called in an `impl` stands for the methods that it defines.
    for macro, body in re.findall(r"^macro_rules! (\w+) \{\n(.*?)^\}", text, re.MULTILINE | re.DOTALL):
        methods = re.findall(r"    pub (?:const |async )*fn \w+", body)
        text = re.sub(rf"^    {macro}!\(.*\);$", "\n".join(methods), text, flags=re.MULTILINE)
    for head, member in (
        (r"impl(?:<.*?>)? (\w+)(?:<.*>)?", r"pub (?:const |async )*(?:fn )?(\w+)"),
        (r"pub struct (\w+).*", r"pub (\w+):"),
        (r"pub enum (\w+).*", r"([A-Z]\w*)"),
    ):
        for name, body in re.findall(rf"^{head} \{{\n((?:(?:    .*)?\n)*)", text, re.MULTILINE):
            if name in public:
                yield from (f"{name}::{found}" for found in re.findall(rf"^    {member}", body, re.MULTILINE))
