"""Runs the examples of the Python module and a notebook, in a folder where the demo runs in `tour`: drive.py NOTEBOOK."""

import doctest
import sys

import nbformat
from nbclient import NotebookClient

import fieldmark.access
import fieldmark.joining
import fieldmark.node
import fieldmark.simulation
import fieldmark.table

for module in (fieldmark, fieldmark.access, fieldmark.joining, fieldmark.node, fieldmark.simulation, fieldmark.table):
    flags = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE
    found = doctest.testmod(module, extraglobs={"fieldmark": fieldmark}, optionflags=flags)
    print(f"{module.__name__}: {found.attempted} examples")
    assert found.attempted and not found.failed

notebook = nbformat.read(sys.argv[1], as_version=4)
NotebookClient(notebook, timeout=120).execute()
outputs = ["".join(str(output.get("data")) for output in cell.get("outputs", [])) for cell in notebook.cells]
shown = "\n".join(outputs)
for expected in ["digits-forest@1.0.0", "slice:low-light", "<table"]:
    assert expected in shown, shown
print(f"{sys.argv[1]}: {len(notebook.cells)} cells")
