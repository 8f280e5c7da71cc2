"""Renders the pages of the manual and follows their links, for the site (manual_site.py) and the downloads (dist.py).

A link to a missing file is an error. This module does not need MkDocs.
"""
import collections
import dataclasses
import os
import pathlib
import posixpath
import re
import sys
import urllib.parse
from typing import Any

import markdown_it

ROOT = pathlib.Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
INDEX = DOCS / "README.md"
MARKDOWN = markdown_it.MarkdownIt("commonmark").enable(["table", "strikethrough"])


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


def all_paths(pages: dict[pathlib.Path, Page]) -> set[pathlib.Path]:
    """Returns the pages, and the files and directories that they link to."""
    return {*pages, *(target for page in pages.values() for _, target, _ in page.links)}
