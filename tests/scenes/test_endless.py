"""Servers without an end: of pages, of collections, of one answer. Each search of them ends, with a sentence."""

import json
from dataclasses import replace

import pystac
import pytest

from ogive import limits, options
from ogive.errors import SearchError
from ogive.scenes.search import search
from support.endless import AREA, Api, block, scene, serving


@pytest.mark.slow
def test_a_page_that_comes_again_ends_the_search() -> None:
    with serving(Api(lambda number: block(number % 2))) as api:
        with pytest.raises(SearchError, match=r"page 1 again as page 3"):
            search(AREA, source=api.url)
        assert len(api.asked) == 3


@pytest.mark.slow
def test_pages_without_end_are_followed_up_to_the_limit(monkeypatch) -> None:
    monkeypatch.setattr(limits, "FOUND", replace(limits.FOUND, most=250))
    with serving(Api(block)) as api:
        with pytest.raises(SearchError, match="at most 250 scenes"):
            search(AREA, source=api.url)
        assert len(api.asked) == 3
    with serving(Api(block, said={"numberMatched": 60_000})) as api:
        with pytest.raises(SearchError, match="found 60,000"):
            search(AREA, source=api.url)
        assert len(api.asked) == 1


@pytest.mark.slow
@pytest.mark.parametrize("conforms", [(), ("item-search#sort",)])
def test_the_first_scenes_need_the_first_page_only(conforms) -> None:
    with serving(Api(block, conforms=conforms)) as api:
        found = search(AREA, source=api.url, limit=5)
        assert [item.id for item in found] == [scene(k)["id"] for k in range(5)]
        assert len(api.asked) == 1
        assert ("sortby" in api.asked[0]) == bool(conforms)
        assert len(search(AREA, "2016-02/..", source=api.url, limit=150)) == 150


@pytest.mark.slow
def test_the_first_scenes_of_pages_in_another_order() -> None:
    """The latest come first, as from many servers that cannot sort: all pages are needed."""
    with serving(Api(lambda number: block(3 - number)[::-1] if number < 4 else [])) as api:
        found = search(AREA, source=api.url, limit=5)
        assert [item.id for item in found] == [scene(k)["id"] for k in range(5)]


@pytest.mark.slow
def test_collections_without_end(monkeypatch) -> None:
    monkeypatch.setattr(limits, "COLLECTIONS", replace(limits.COLLECTIONS, most=4))
    few = {"page": lambda number: block(0) if number == 0 else []}
    with serving(Api(**few, collections=lambda _: ["a"])) as api:
        assert len(search(AREA, source=api.url)) == 100
        assert api.lists == 2
    endless = Api(**few, collections=lambda number: [f"a{number}", f"b{number}"])
    with serving(endless) as api, pytest.raises(SearchError, match="at most 4 collections"):
        search(AREA, source=api.url)


@pytest.mark.slow
@pytest.mark.parametrize("head", [False, True])
def test_an_answer_that_trickles_is_given_up(head) -> None:
    with (
        serving(Api(block), pause=0.1, head=head) as api,
        options.using(timeout=0.4, attempts=1),
        pytest.raises(SearchError, match=r"within 0\.4 s"),
    ):
        search(AREA, source=api.url)


def test_an_answer_that_is_too_long(monkeypatch) -> None:
    monkeypatch.setattr(limits, "ANSWER", replace(limits.ANSWER, most=20_000))
    with serving(Api(block)) as api, pytest.raises(SearchError, match="at most 20,000 bytes"):
        search(AREA, source=api.url)


@pytest.mark.slow
def test_everything_is_a_question_to_an_archive_of_the_world() -> None:
    with pytest.raises(SearchError, match="needs an area or dates"):  # and nobody is asked
        search(None, source="earth-search")
    with serving(Api(block)) as api:
        with pytest.raises(SearchError, match=r"at most 1,000 scenes .*aoi"):
            search(None, source=api.url)
        assert len(api.asked) == 11
    with serving(Api(lambda number: block(0) if number == 0 else [])) as api:
        assert len(search(None, source=api.url)) == 100


def test_a_catalogue_that_holds_itself(tmp_path) -> None:
    parts = [pystac.Catalog(name, "x", href=str(tmp_path / f"{name}.json")) for name in ("catalog", "below")]
    for part, other in (parts, parts[::-1]):
        part.add_link(pystac.Link("child", f"./{other.id}.json"))
        (tmp_path / f"{part.id}.json").write_text(json.dumps(part.to_dict(include_self_link=False)))
    below = json.loads((tmp_path / "below.json").read_text())
    below["links"].append({"rel": "item", "href": "./item.json"})
    (tmp_path / "below.json").write_text(json.dumps(below))
    (tmp_path / "item.json").write_text(json.dumps(scene(0)))
    assert [found.id for found in search(None, source=tmp_path / "catalog.json")] == [scene(0)["id"]]
