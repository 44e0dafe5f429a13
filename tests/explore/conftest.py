"""The explorer saves its choices in the working folder, so each test gets its own."""

from contextlib import chdir

import pytest


@pytest.fixture(scope="module", autouse=True)
def folder_of_the_module(tmp_path_factory):
    with chdir(tmp_path_factory.mktemp("work")):
        yield


@pytest.fixture(autouse=True)
def folder_of_the_test(tmp_path_factory, monkeypatch):
    monkeypatch.chdir(tmp_path_factory.mktemp("work"))
