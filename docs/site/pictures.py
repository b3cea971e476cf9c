"""Draws the pictures of the concept pages, as SVG.

Each picture has its own background and follows the reader's light or dark scheme, so it is legible on any page. Colour only
repeats what a label says.
"""

import math
import re
from html import escape

from pages import REPOSITORY

WIDTH = 760
LINE_HEIGHT = 19
# For each tone, the stroke and the fill.
LIGHT = {"plain": ("#57606a", "#ffffff"), "blue": ("#0b5cad", "#dcebfb"), "green": ("#17692f", "#dcf5e1"),
         "amber": ("#875200", "#fdeecb"), "red": ("#b3202c", "#fde3e3")}
DARK = {"plain": ("#a3aebb", "#232a35"), "blue": ("#7db9f7", "#16334f"), "green": ("#6fd388", "#173a23"),
        "amber": ("#eebb55", "#44330f"), "red": ("#ff918a", "#4a1e20")}


def scheme(tones, paper, ink):
    colours = "".join(f".{tone}{{--stroke:{stroke};--fill:{fill}}}" for tone, (stroke, fill) in tones.items())
    return f"svg{{--paper:{paper};--ink:{ink}}}{colours}"


STYLE = f"""{scheme(LIGHT, "#f6f8fa", "#1f2328")}
@media (prefers-color-scheme: dark){{{scheme(DARK, "#171c24", "#e6edf3")}}}
text{{font:14px system-ui,sans-serif;fill:var(--ink)}}.bold{{font-weight:600}}
.shape{{fill:var(--fill);stroke:var(--stroke);stroke-width:1.5}}.line{{fill:none;stroke:var(--stroke);stroke-width:1.5}}
.tip{{fill:var(--stroke)}}.dashed{{stroke-dasharray:5 4}}.faint{{opacity:.4}}"""


def points(*corners):
    return " ".join(f"{x:.1f},{y:.1f}" for x, y in corners)


class Picture:
    """A drawing. Positions are centres, and `tone` is a key of LIGHT, optionally with `dashed` or `faint`."""

    def __init__(self, title, height):
        self.title, self.height, self.elements = title, height, []

    def text(self, x, y, lines, anchor="middle"):
        """A line that begins with `*` is bold."""
        lines = lines.split("\n")
        for index, line in enumerate(lines):
            baseline = y + 5 + (index - (len(lines) - 1) / 2) * LINE_HEIGHT
            weight = ' class="bold"' if line.startswith("*") else ""
            self.elements.append(f'<text x="{x:.1f}" y="{baseline:.1f}" text-anchor="{anchor}"{weight}>{escape(line.lstrip("*"))}</text>')

    def box(self, x, y, width, lines, tone="plain"):
        height = 14 + LINE_HEIGHT * len(lines.split("\n"))
        self.elements.append(f'<rect class="shape {tone}" x="{x - width / 2}" y="{y - height / 2}" width="{width}" height="{height}" rx="6"/>')
        self.text(x, y, lines)

    def line(self, start, end, tone="plain"):
        self.elements.append(f'<polyline class="line {tone}" points="{points(start, end)}"/>')

    def arrow(self, start, end, tone="plain"):
        angle = math.atan2(end[1] - start[1], end[0] - start[0])
        barbs = [(end[0] - 10 * math.cos(angle + turn), end[1] - 10 * math.sin(angle + turn)) for turn in (-0.4, 0.4)]
        self.line(start, end, tone)
        self.elements.append(f'<polygon class="tip {tone}" points="{points(end, *barbs)}"/>')

    def svg(self):
        head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {self.height}" width="{WIDTH}" height="{self.height}" role="img">'
        paper = f'<rect width="{WIDTH}" height="{self.height}" rx="10" style="fill:var(--paper)"/>'
        return "\n".join([head, f"<title>{escape(self.title)}</title>", f"<style>{STYLE}</style>", paper, *self.elements, "</svg>\n"])


class Sequence(Picture):
    """A sequence diagram. Parties are named by the first line of their heading."""

    def __init__(self, title, height, parties):
        super().__init__(title, height)
        self.columns = {}
        for index, (heading, tone) in enumerate(parties):
            x = WIDTH * (index + 0.5) / len(parties)
            self.columns[heading.partition("\n")[0]] = x
            self.line((x, 66), (x, height - 14), "plain faint")
            self.box(x, 42, 124, f"*{heading}", tone)

    def message(self, y, sender, receiver, label, tone="plain"):
        """The label stands in the first gap between columns, so that it crosses no line."""
        start, end = self.columns[sender], self.columns[receiver]
        self.arrow((start, y), (end, y), tone)
        self.text(start + math.copysign(WIDTH / len(self.columns) / 2, end - start), y - 13, label)

    def note(self, y, party, lines, tone):
        self.box(self.columns[party], y, WIDTH / len(self.columns) - 16, lines, tone)


def ring():
    picture = Picture("A key hashes to one partition of the ring, and the partition has a preference list of nodes", 380)
    first_owners = ["n1", "n4", "n3", "n2", "n4", "n3", "n1", "n5", "n2", "n4", "n1", "n2", "n5", "n3", "n1", "n5"]
    chosen = 3

    def at(partition, radius):
        angle = 2 * math.pi * partition / len(first_owners)
        return 190 + radius * math.sin(angle), 190 - radius * math.cos(angle)

    for partition, owner in enumerate(first_owners):
        outer = f"M{points(at(partition + 0.04, 160))} A160,160 0 0 1 {points(at(partition + 0.96, 160))}"
        inner = f"L{points(at(partition + 0.96, 108))} A108,108 0 0 0 {points(at(partition + 0.04, 108))}"
        picture.elements.append(f'<path class="shape {"blue" if partition == chosen else "plain"}" d="{outer} {inner} Z"/>')
        picture.text(*at(partition + 0.5, 134), owner)
    picture.text(190, 236, "16 partitions, each\nwith its first owner")
    picture.box(172, 172, 130, "*carts / anna\nbucket and key", "blue")
    picture.arrow((237, 172), (293, 170), "blue")
    picture.text(264, 156, "hash")
    picture.arrow((349, 160), (418, 160), "blue")
    picture.text(580, 50, "*Preference list of this partition")
    for rank, node in enumerate(["n2", "n5", "n1", "n3", "n4"]):
        picture.box(475, 100 + 50 * rank, 80, node, "blue" if rank < 3 else "amber dashed")
    picture.line((424, 84), (424, 316), "blue")
    picture.text(535, 150, "*Primaries (N = 3)\nstore the key", "start")
    picture.text(535, 275, "*Fallbacks\ntake writes while\na primary is unreachable", "start")
    return picture


def put():
    parties = [("client\nany language", "plain"), ("n2\ncoordinator", "blue"), ("n5\nprimary", "blue"), ("n1\nslow primary", "blue")]
    picture = Sequence("A put with N = 3 and W = 2 is answered when two replicas have stored it", 440, parties)
    picture.message(104, "client", "n2", "put(value, context)")
    picture.note(152, "n2", "validate, assign a dot,\nstore: 1 of W = 2", "green")
    picture.message(214, "n2", "n5", "replicate")
    picture.message(248, "n2", "n1", "replicate")
    picture.message(298, "n5", "n2", "stored: 2 of W = 2", "green")
    picture.message(338, "n2", "client", "OK, new context", "green")
    picture.message(394, "n1", "n2", "stored, after the reply", "plain dashed")
    return picture


def conflict():
    picture = Picture("Two puts with the same context become siblings; a put with the context of both replaces them", 330)
    for x, heading in [(85, "*1. One version"), (360, "*2. Two concurrent puts: siblings"), (655, "*3. One version again")]:
        picture.text(x, 30, heading)
    picture.box(85, 175, 120, "*milk\ndot a:1")
    picture.box(360, 105, 160, "*milk, bread\ndot a:2", "blue")
    picture.box(360, 245, 160, "*milk, eggs\ndot b:1", "amber")
    picture.box(655, 175, 170, "*milk, bread, eggs\ndot a:3", "green")
    picture.arrow((145, 160), (278, 110), "blue")
    picture.arrow((145, 190), (278, 240), "amber")
    picture.text(185, 98, "phone puts\nwith context a:1")
    picture.text(185, 254, "laptop puts\nwith context a:1")
    picture.text(360, 175, "neither has seen the other,\nso both are kept")
    picture.arrow((440, 110), (568, 160), "green")
    picture.arrow((440, 240), (568, 190), "green")
    picture.text(600, 254, "a client gets both, and puts\nwith context a:2, b:1")
    return picture


def merge():
    picture = Picture("A get shows the resolver's result and stores nothing; a put may store it", 400)
    picture.text(24, 30, "*On a get: the merge is shown, and nothing is stored", "start")
    picture.text(24, 222, "*On a put, if the resolver passed the law check: the merge is stored", "start")
    picture.line((24, 196), (736, 196), "plain faint")
    for y, first, second in [(118, "stored sibling", "stored sibling"), (312, "stored, not seen", "the new value")]:
        picture.box(110, y - 33, 170, f"*milk, bread\n{first}", "blue")
        picture.box(110, y + 33, 170, f"*milk, eggs\n{second}", "amber")
        picture.arrow((195, y - 33), (283, y - 10))
        picture.arrow((195, y + 33), (283, y + 10))
        picture.box(360, y, 150, "*your resolver\nin the sandbox")
    picture.arrow((435, 118), (518, 118), "green")
    picture.box(628, 118, 216, "*milk, bread, eggs\nreturned, with a context\nthat covers both siblings", "green")
    picture.arrow((435, 302), (518, 279), "green")
    picture.box(628, 279, 216, "*milk, bread, eggs\nstored as one version", "green")
    picture.arrow((435, 322), (518, 345), "plain dashed")
    picture.box(628, 345, 216, "*merge log\nkeeps both inputs for undo", "plain dashed")
    return picture


def handoff():
    parties = [("n2\ncoordinator", "blue"), ("n5\nprimary", "blue"), ("n3\nfallback", "amber dashed"), ("n1\nprimary", "blue")]
    picture = Sequence("A fallback keeps a hint for a primary that is down, and hands it off later", 470, parties)
    picture.note(100, "n1", "down", "red")
    picture.message(112, "n2", "n5", "write")
    picture.message(152, "n2", "n3", "write, meant for n1", "amber")
    picture.note(186, "n3", "stores a hint", "amber")
    picture.message(236, "n3", "n2", "stored: counts for W", "amber")
    picture.note(286, "n1", "back", "green")
    picture.message(338, "n3", "n1", "hand off the hint", "amber")
    picture.message(382, "n1", "n3", "it is on my disk", "green")
    picture.note(420, "n3", "deletes the hint", "plain")
    return picture


def scale() -> Picture:
    """Plots three columns of the table of gossip in performance.md, each below the bound that its test checks."""
    table = re.findall(r"^\|(?: [\d,.]+ \|){9}$", (REPOSITORY / "docs/performance.md").read_text(), re.MULTILINE)
    rows = [[float(cell.replace(",", "")) for cell in line.strip("|").split("|")] for line in table]
    picture = Picture("The cost of gossip against the number of members", 270)
    panels = [("Peak messages/s, one down", 4, 20), ("Seconds to reach all", 5, 15), ("kB per member for a join", 8, 100)]
    for index, (title, column, bound) in enumerate(panels):
        left = 45 + 248 * index
        picture.text(left + 92, 24, f"*{title}")
        for value, y, tone in ((0, 210, "plain"), (bound, 60, "red dashed")):
            picture.line((left, y), (left + 185, y), tone)
            picture.text(left - 6, y, str(value), "end")
        for members in (10, 100, 2000):
            picture.text(left + 80 * math.log10(members / 10), 226, f"{members:,}")
        picture.text(left + 92, 250, "members")
        curve = [(left + 80 * math.log10(row[0] / 10), 210 - 150 * row[column] / bound) for row in rows]
        picture.elements.append(f'<polyline class="line blue" points="{points(*curve)}"/>')
        picture.elements += [f'<circle class="tip blue" cx="{x:.1f}" cy="{y:.1f}" r="3"/>' for x, y in curve]
    return picture


def files():
    return {REPOSITORY / f"docs/pictures/{draw.__name__}.svg": draw().svg() for draw in (ring, put, conflict, merge, handoff, scale)}
