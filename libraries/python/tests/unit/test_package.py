"""What the installed package declares."""

from importlib.metadata import requires
from pathlib import Path

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

FRAMEWORKS = {
    "dj-rest-auth",
    "django",
    "djangorestframework",
    "djangorestframework-simplejwt",
    "fastapi",
    "flask",
    "flask-jwt-extended",
    "mcp",
}


def pins(name):
    lines = (Path(__file__).parents[2] / "requirements" / f"{name}.txt").read_text().split()
    return dict(line.split("==") for line in lines)


def test_the_extras_declare_the_oldest_tested_versions_and_downgrade_nothing():
    oldest = pins("oldest")
    declared = [Requirement(line) for line in requires("revokd")]
    assert [one for one in declared if "extra" not in str(one.marker)] == [], "a plain installation needs nothing"

    wanted = {name: SpecifierSet(f">={oldest[name]}") for name in FRAMEWORKS}
    assert {one.name: one.specifier for one in declared if one.name != "revokd"} == wanted
