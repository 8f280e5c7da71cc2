"""Builds the manual as a static site with search, using MkDocs. It needs no network, and neither does the site.

The pages are written for GitHub, whose Markdown and anchors differ from those of MkDocs, so markdown-it renders them.
The navigation follows docs/README.md. Linked files outside docs/ are copied to the site's folder "source".
A link to a missing file or heading is an error.

Usage: tools/python tools/manual_site.py DIRECTORY
"""
import json
import pathlib
import sys
import tempfile
from collections.abc import Iterator
from typing import Any

import mkdocs.commands.build
import mkdocs.config
import mkdocs.plugins
import mkdocs.structure.toc

from manual_pages import INDEX, ROOT, Page, all_paths, render_all, staged_name

THEME = pathlib.Path(__file__).resolve().with_name("site_theme")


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
    for path in all_paths(pages):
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
