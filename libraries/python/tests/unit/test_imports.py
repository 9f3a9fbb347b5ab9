"""How the modules of the package import each other."""

import ast
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

import revokd

ROOT = Path(revokd.__file__).parent


def dotted(path):
    return ".".join(path.relative_to(ROOT.parent).with_suffix("").parts).removesuffix(".__init__")


def imports(file, modules):
    """Yields the modules that a file imports, also inside functions and under TYPE_CHECKING."""
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            source = resolve_name("." * node.level + (node.module or ""), dotted(file.parent))
            for alias in node.names:
                submodule = f"{source}.{alias.name}"
                yield submodule if submodule in modules else source


def test_there_is_no_import_cycle():
    modules = {dotted(file): file for file in ROOT.rglob("*.py")}
    graph = {name: set(imports(file, modules)) for name, file in modules.items()}
    assert "revokd._client" in graph["revokd"], "the test must find relative imports"

    TopologicalSorter(graph).prepare()  # raises a CycleError that lists the modules
