"""The explorer saves its choices in the working folder, so each test gets its own."""

from contextlib import chdir

import pytest

from support.runs import blank_pictures, skip_error_check


@pytest.fixture(scope="module", autouse=True)
def folder_of_the_module(tmp_path_factory):
    with chdir(tmp_path_factory.mktemp("work")):
        yield


@pytest.fixture(scope="module", autouse=True)
def runs_without_a_check_of_errors():
    """Only the test in the browser reads it, and its run has a process of its own."""
    with skip_error_check():
        yield


@pytest.fixture
def blank_charts():
    """For tests that read the figures behind the page, and not their pixels."""
    with blank_pictures():
        yield


@pytest.fixture(autouse=True)
def folder_of_the_test(tmp_path_factory, monkeypatch):
    monkeypatch.chdir(tmp_path_factory.mktemp("work"))
