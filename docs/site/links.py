"""Finds the links, images and anchors of a built site that lead nowhere. It fetches nothing from other sites."""

import os
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.anchors, self.targets = set(), set()
        self.feed(path.read_text())

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.anchors.add(value)
            elif name in ("href", "src", "srcset") and value:
                self.targets.add(value)


def broken(site):
    pages = {path: Page(path) for path in sorted(site.rglob("*.html"))}
    for path, page in pages.items():
        for target in sorted(page.targets):
            address = urlsplit(target)
            if address.scheme:
                continue
            linked = Path(os.path.normpath(path.parent / unquote(address.path))) if address.path else path
            if site not in linked.parents or not linked.is_file():
                yield f"{path.relative_to(site)}: the link {target} leads to no file of the site"
            elif address.fragment and linked in pages and unquote(address.fragment) not in pages[linked].anchors:
                yield f"{path.relative_to(site)}: the link {target} names no heading of its page"
