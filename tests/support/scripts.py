"""Programs that `script` prints."""

from contextlib import suppress
from unittest import mock

from ogive import run


def read_settings(text: str) -> run.RunConfig:
    """Return the config with which a program starts its run; nothing is searched."""
    with mock.patch.object(run, "prepare_run", side_effect=InterruptedError) as prepare, suppress(InterruptedError):
        exec(text, {"__name__": "__main__"})
    config: run.RunConfig = prepare.call_args.args[0]
    return config
