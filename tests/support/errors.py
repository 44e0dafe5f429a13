"""The error by which a helper or a fixture says that this machine lacks something."""

from ogive.errors import ParameterError


class MissingError(ParameterError):
    """A program or real data is missing. `support.missing` skips the test that meets this error."""
