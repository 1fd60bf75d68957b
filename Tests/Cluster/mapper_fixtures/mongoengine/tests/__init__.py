"""What mongoengine's tests import from their package, which its source archive lacks."""

import pathlib

DOCS_DIR = pathlib.Path(__file__).parents[1] / "docs"
