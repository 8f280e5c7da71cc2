"""Checks the HTML that `make site` has written, for test_site.sh. Usage: site_links.py DIRECTORY"""
import html.parser
import pathlib
import re
import sys
import urllib.parse

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"


class Page(html.parser.HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.ids, self.links, self.menu = set(), [], set()
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag, attrs):
        attrs = dict(attrs)
        self.ids.add(attrs.get("id"))
        self.links += [(tag, attrs[name]) for name in ("href", "src", "action") if attrs.get(name)]
        if "reference internal" in attrs.get("class", ""):
            self.menu.add(attrs["href"])


def problems(site):
    pages = {path: Page(path) for path in site.rglob("*.html")}
    for path, page in pages.items():
        for tag, link in page.links:
            url = urllib.parse.urlsplit(link)
            if url.scheme or url.netloc:
                if tag != "a":
                    yield f"{path} loads {link}"
                continue
            target = (path.parent / urllib.parse.unquote(url.path)).resolve() if url.path else path
            target = target / "index.html" if target.is_dir() else target
            if not target.is_file() or not target.is_relative_to(site):
                yield f"{path}: {link} is not in the site"
            elif url.fragment and urllib.parse.unquote(url.fragment) not in pages[target].ids:
                yield f"{path}: {link} has no such anchor"
    for path in site.rglob("*.css"):
        if re.search(r"""(url\(|@import )["']?(https?:)?//""", path.read_text(encoding="utf-8")):
            yield f"{path} loads a file from another host"
    yield from (f"{path} is a link to a file of this machine" for path in site.rglob("*") if path.is_symlink())
    for source in DOCS.rglob("*.md"):
        name = str(source.relative_to(DOCS).with_suffix(".html")).replace("README", "index")
        if site / name not in pages:
            yield f"{name} is missing"
        elif name not in {"index.html", *pages[site / "index.html"].menu} and not source.match("adr/[0-9]*"):
            yield f"{name} is not in the navigation"


if __name__ == "__main__":
    sys.exit("\n".join(problems(pathlib.Path(sys.argv[1]).resolve())) or None)
