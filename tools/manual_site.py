"""Builds the manual as a static site with search, using MkDocs. It needs no network, and neither does the site.

The pages are written for GitHub, whose Markdown and anchors differ from those of MkDocs, so markdown-it renders them.
The navigation follows docs/README.md. Linked files outside docs/ are copied to the site's folder "source".
A link to a missing file or heading is an error.

Usage: tools/python tools/manual_site.py DIRECTORY
"""
import collections
import dataclasses
import json
import os
import pathlib
import posixpath
import re
import sys
import tempfile
import urllib.parse
from collections.abc import Iterator
from typing import Any

import markdown_it
import mkdocs.commands.build
import mkdocs.config
import mkdocs.plugins
import mkdocs.structure.toc

ROOT = pathlib.Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
INDEX = DOCS / "README.md"
MARKDOWN = markdown_it.MarkdownIt("commonmark").enable(["table", "strikethrough"])
THEME = pathlib.Path(__file__).resolve().with_name("site_theme")


@dataclasses.dataclass
class Page:
    html: str = ""
    headings: list[dict[str, Any]] = dataclasses.field(default_factory=list)  # In the format of MkDocs.
    # Each link's section, target file and anchor.
    links: list[tuple[str, pathlib.Path, str]] = dataclasses.field(default_factory=list)


def is_page(path: pathlib.Path) -> bool:
    return path.suffix == ".md" or path.is_dir()


def staged_name(path: pathlib.Path) -> str:
    """Returns the name under which MkDocs gets a file or directory of the repository."""
    name = str(path.relative_to(DOCS) if path.is_relative_to(DOCS) else "source" / path.relative_to(ROOT))
    name = re.sub(r"/\.", "/_", name)  # MkDocs omits hidden files.
    if path.is_dir():
        return posixpath.normpath(f"{name}/files.md")
    # A browser displays a text file only if it knows the suffix.
    return name if path.suffix in (".md", ".png", ".svg", ".txt") else f"{name}.txt"


def url(path: pathlib.Path) -> str:
    return re.sub(r"\.md$", ".html", re.sub(r"\bREADME\.md$", "index.md", staged_name(path)))


def markdown(path: pathlib.Path) -> str:
    """Returns the text of a page. The page of a directory lists its files."""
    if not path.is_dir():
        return path.read_text(encoding="utf-8")
    names = sorted(file.name for file in path.iterdir() if file.is_file())
    return f"# {path.relative_to(ROOT)}\n\n" + "".join(f"- [`{name}`]({name})\n" for name in names)


def render(path: pathlib.Path) -> Page:
    """Returns a page with the anchors that GitHub would give it, and with links that are valid in the site."""
    page, section = Page(), ""
    repeats: collections.Counter[str] = collections.Counter()
    tokens = MARKDOWN.parse(markdown(path))
    for previous, token in zip(tokens, tokens[1:]):
        if previous.type == "heading_open":
            title = "".join(child.content for child in token.children or [] if child.type != "html_inline")
            slug = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            anchor = f"{slug}-{repeats[slug]}" if repeats[slug] else slug
            repeats[slug] += 1
            previous.attrs["id"] = anchor
            page.headings.append({"level": int(previous.tag[1]), "id": anchor, "children": [],
                                  "name": markdown_it.common.utils.escapeHtml(title)})
            section = title if previous.tag == "h2" else section
        for child in token.children or []:
            attribute = {"link_open": "href", "image": "src"}.get(child.type)
            if not attribute or (link := urllib.parse.urlsplit(str(child.attrs[attribute]))).scheme:
                continue
            base = path if path.is_dir() or not link.path else path.parent
            target = pathlib.Path(os.path.normpath(base / urllib.parse.unquote(link.path)))
            if not target.exists() or not target.is_relative_to(ROOT):
                sys.exit(f"{path.relative_to(ROOT)}: link to {link.path}: there is no such file in the repository")
            page.links.append((section, target, urllib.parse.unquote(link.fragment)))
            relative = posixpath.relpath(url(target), posixpath.dirname(url(path)) or ".")
            child.attrs[attribute] = urllib.parse.quote(relative) + (f"#{link.fragment}" if link.fragment else "")
    page.html = MARKDOWN.renderer.render(tokens, MARKDOWN.options, {})
    return page


def render_all() -> dict[pathlib.Path, Page]:
    """Returns the pages of docs/, and all pages that can be reached from them."""
    pages: dict[pathlib.Path, Page] = {}
    pending = sorted(DOCS.rglob("*.md"))
    while pending:
        if (path := pending.pop()) not in pages:
            pages[path] = render(path)
            pending += [target for _, target, _ in pages[path].links if is_page(target)]
    return pages


def missing_anchors(pages: dict[pathlib.Path, Page]) -> Iterator[str]:
    for path, page in pages.items():
        for _, target, anchor in page.links:
            if anchor and not any(heading["id"] == anchor for heading in pages.get(target, Page()).headings):
                yield f"{path.relative_to(ROOT)}: link to {target.relative_to(ROOT)}#{anchor}: there is no such heading"


def navigation(pages: dict[pathlib.Path, Page]) -> list[object]:
    """Returns the sections of the index with their pages. A page appears where the index first links to it."""
    sections: dict[str, list[str]] = {}
    listed = {INDEX}
    for section, target, _ in pages[INDEX].links:
        if section and target.suffix == ".md" and target not in listed:
            listed.add(target)
            sections.setdefault(section, []).append(staged_name(target))
    return [staged_name(INDEX), *({section: names} for section, names in sections.items())]


def nested(headings: list[dict[str, Any]]) -> list[dict[str, Any]]:
    parents: list[dict[str, Any]] = [{"level": 0, "children": []}]
    for heading in headings:
        while parents[-1]["level"] >= heading["level"]:
            parents.pop()
        parents[-1]["children"].append(heading)
        parents.append(heading)
    return list(parents[0]["children"])


class RenderedPages(mkdocs.plugins.BasePlugin):  # type: ignore[misc]
    """Supplies MkDocs with the title, the headings and the HTML of each page."""

    def __init__(self, pages: dict[pathlib.Path, Page]) -> None:
        self.pages = {staged_name(path): page for path, page in pages.items()}

    def on_page_content(self, _html: str, page: Any, **_: object) -> str:
        rendered = self.pages[page.file.src_uri]
        if rendered.headings:
            page.title = rendered.headings[0]["name"]
        page.toc = mkdocs.structure.toc.get_toc(nested(rendered.headings))
        return rendered.html


def build(pages: dict[pathlib.Path, Page], work: pathlib.Path, out: pathlib.Path) -> None:
    for path in {*pages, *(target for page in pages.values() for _, target, _ in page.links)}:
        staged = work / "docs" / staged_name(path)
        staged.parent.mkdir(parents=True, exist_ok=True)
        staged.write_bytes(b"" if path in pages else path.read_bytes())
    settings = {"site_name": "Chronos", "site_dir": str(out), "nav": navigation(pages), "use_directory_urls": False,
                "strict": True,
                # The theme would load its syntax highlighter from another host.
                "theme": {"name": "readthedocs", "custom_dir": str(THEME), "highlightjs": False},
                "plugins": [{"search": {"separator": r"[\s\-.,:=/()]+"}}]}
    (work / "mkdocs.yml").write_text(json.dumps(settings), encoding="utf-8")
    config = mkdocs.config.load_config(str(work / "mkdocs.yml"))
    config["plugins"]["rendered-pages"] = RenderedPages(pages)
    mkdocs.commands.build.build(config)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    out = pathlib.Path(sys.argv[1]).resolve()
    if out.exists() and any(out.iterdir()) and not (out / "manual.css").exists():
        sys.exit(f"{out} contains other files, which MkDocs would delete. Specify a new or empty directory.")
    pages = render_all()
    if problems := list(missing_anchors(pages)):
        sys.exit("\n".join(problems))
    with tempfile.TemporaryDirectory() as work:
        build(pages, pathlib.Path(work), out)
    print(f"Wrote {len(pages)} pages. The search needs a web server, such as this one:\n"
          f"  python3 -m http.server --bind 127.0.0.1 --directory {sys.argv[1]}")


if __name__ == "__main__":
    main()
