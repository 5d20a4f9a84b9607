"""The guide's command blocks. As a program, it fails unless the tests have used every block marked `sh installed`."""

import os
import re
import sys
from pathlib import Path

PAGES = Path(__file__).resolve().parents[2] / "docs/guide/src"
USED = Path(os.environ["VARVE_BLOCKS_RUN"])


def block(page: str, heading: str, index: int = 0) -> str:
    """Returns a fenced block, counted from a heading."""
    _, section = (PAGES / page).read_text().split(f"# {heading}\n", 1)
    text: str = re.findall(r"^```[^\n]+\n(.*?)^```$", section, re.DOTALL | re.MULTILINE)[index]
    with USED.open("a") as used:
        used.write(text)
    return text


def main() -> None:
    unused = [
        f"{page.name}: no test runs this block:\n{text}"
        for page in PAGES.glob("*.md")
        for text in re.findall(r"^```sh installed\n(.*?)^```$", page.read_text(), re.DOTALL | re.MULTILINE)
        if text not in USED.read_text()
    ]
    sys.exit("\n".join(unused) or 0)


if __name__ == "__main__":
    main()
