"""The sample, rendered once for all tests."""

from ogive.run.sample import Sample, sample

from . import once


def shared_sample() -> Sample:
    """Tests that write into its folder take a copy."""
    with once.place("sample") as folder:
        return sample(folder, progress=False)
