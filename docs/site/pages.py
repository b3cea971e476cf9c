"""Turns the repository's Markdown into the input of mdBook.

Pages link to each other and to source files by relative paths, which work in the repository. On the site, docs/ is the root,
the README is the front page, other listed pages are under project/, and each linked file or folder gets a plain page under source/.

Invariant: the site links to nothing of the repository that it does not contain, so it can be served from anywhere.
"""

import html
import posixpath
import re
import shutil
import subprocess
import textwrap
from pathlib import Path, PurePosixPath
from urllib.parse import quote, unquote

REPOSITORY = Path(__file__).resolve().parents[2]
SUMMARY = PurePosixPath("docs/SUMMARY.md")
IMAGES = {".svg", ".png", ".jpg", ".webp"}

# Code comes first, so that what looks like a link in it is left alone.
LINK = re.compile(
    r"""^[ ]*(?P<fence>`{3,})[^\n]*\n.*?^[ ]*(?P=fence)$ | `[^`\n]+`
      | (?P<before>\]\( | ^\[[^\]^\n]+\]:[ ] | \b(?:src|srcset|href)=") (?P<target>[^)\s"]+)""",
    re.MULTILINE | re.DOTALL | re.VERBOSE,
)
EXCERPT = re.compile(r"^<!-- excerpt: (\S+) -->\n```\w*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
SOURCE_PAGE = """<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark"><title>{path} - Rejoin</title>
<body style="font-family: sans-serif; margin: 1.5em"><a href="{home}">Rejoin documentation</a><h1 style="font-size: 1.2em">{path}</h1>
<pre style="overflow-x: auto; line-height: 1.4">{body}</pre></body></html>
"""


class Site:
    """The pages that docs/SUMMARY.md lists, with their links rewritten, and what they link to."""

    def __init__(self):
        listed = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.run(listed, cwd=REPOSITORY, check=True, stdout=subprocess.PIPE, text=True).stdout.split("\0")
        self.files = {PurePosixPath(name) for name in names if (REPOSITORY / name).is_file()}
        self.folders = {folder for file in self.files for folder in file.parents}
        self.images, self.sources, self.problems = set(), set(), []
        entries = re.findall(r"\]\(([^)]+)\)", read(SUMMARY))
        self.pages = [page for entry in entries if (page := resolve(SUMMARY, entry)) in self.files]
        self.texts = {page: self.rewritten(page) for page in [SUMMARY, *self.pages]}
        self.problems += [*self.unlisted(), *self.wrong_excerpts()]

    def unlisted(self):
        for file in sorted(self.files):
            if file.parts[0] == "docs" and file.suffix == ".md" and file not in self.texts:
                yield f"{file} is not listed in {SUMMARY}"

    def wrong_excerpts(self):
        """A block after `<!-- excerpt: PATH -->` is a run of that file's lines, indented or not."""
        for page in self.pages:
            for path, block in EXCERPT.findall(read(page)):
                source = read(path) if PurePosixPath(path) in self.files else ""
                if not any(textwrap.indent(block, " " * width) in source for width in (0, 2, 4, 8)):
                    yield f"{page}: an excerpt is no longer in {path}; copy it again"

    def rewritten(self, page):
        def replace(found):
            return found["before"] + self.link(page, found["target"]) if found["target"] else found[0]

        return LINK.sub(replace, read(page))

    def link(self, page, target):
        path, hash_sign, anchor = target.partition("#")
        if not path or re.match(r"[a-z]+:", path):
            return target
        linked = resolve(page, path)
        if linked / "README.md" in self.pages:
            linked /= "README.md"
        if linked in self.pages:
            place = staged(linked)
        elif linked in self.files and linked.suffix in IMAGES:
            self.images.add(linked)
            place = staged(linked)
        elif linked in self.files or linked in self.folders:
            self.sources.add(linked)
            place = source_page(linked)
        else:
            self.problems.append(f"{page}: the link {target} leads to no file of the repository")
            return target
        return relative(place, staged(page)) + hash_sign + anchor

    def stage(self, folder):
        for page, text in self.texts.items():
            created(folder / staged(page)).write_text(text)
        for image in self.images:
            shutil.copy(REPOSITORY / image, created(folder / staged(image)))

    def write_sources(self, out):
        for path in self.files | self.folders:
            if path in self.sources or not self.sources.isdisjoint(path.parents):
                body = self.listing(path) if path in self.folders else shown(path)
                home = relative("index.html", source_page(path))
                page = SOURCE_PAGE.format(path=html.escape(str(path)), home=home, body=body)
                created(out / source_page(path)).write_text(page)

    def listing(self, folder):
        lines = []
        for entry in sorted(path for path in self.files | self.folders if path.parent == folder != path):
            name = html.escape(entry.name) + ("/" if entry in self.folders else "")
            lines.append(f'<a href="{relative(source_page(entry), source_page(folder))}">{name}</a>')
        return "\n".join(lines)


def read(path):
    return (REPOSITORY / path).read_text()


def shown(path):
    try:
        return html.escape(read(path))
    except UnicodeDecodeError:
        return "A binary file. It is in the repository."


def resolve(page, target):
    return PurePosixPath(posixpath.normpath(page.parent / unquote(target)))


def staged(path):
    if path == PurePosixPath("README.md"):
        return PurePosixPath("index.md")
    place = path.relative_to("docs") if path.parts[0] == "docs" else "project" / path
    return place.with_name("index.md") if place.name == "README.md" else place


def source_page(path):
    # Many servers hide names that begin with a dot, and mdBook rewrites `.md` wherever it is in a link.
    return PurePosixPath(f"source/{path}".replace("/.", "/_").replace(".md", "_md") + ".html")


def relative(place, origin):
    return quote(posixpath.relpath(place, origin.parent))


def created(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    return path
